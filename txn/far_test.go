package txn_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const farTrip = 40 * time.Millisecond

// farOracle answers after farTrip on average. Its calls overtake each other.
type farOracle struct {
	txn.Oracle
	calls atomic.Int32
}

func (o *farOracle) Timestamps(ctx context.Context, count int) (proto.Timestamp, error) {
	there := farTrip/2 + time.Duration(o.calls.Add(1)%3-1)*farTrip/4
	time.Sleep(there)
	defer time.Sleep(farTrip / 2)
	return o.Oracle.Timestamps(ctx, count)
}

func newFarBench(far bool) (*bench, *farOracle) {
	o, began := &farOracle{}, time.Now()
	return newBench(func(proto.RangeID, *internalpb.Command) txntest.Fault {
		time.Sleep(farTrip)
		return txntest.None
	}, func(c *txn.Config) {
		o.Oracle, c.Oracle, c.OracleIsFar = c.Oracle, o, func() bool { return far }
		c.Clock = func() time.Duration { return time.Since(began) }
	}), o
}

// A put arrives each millisecond.
func TestGroupsOverlapOnlyIfTheOracleIsFar(t *testing.T) {
	const puts = 1000
	for far, limit := range map[bool]struct {
		trips float64
		calls int32
	}{false: {2.7, puts / 35}, true: {2.1, puts/5 + 10}} {
		synctest.Test(t, func(t *testing.T) {
			b, oracle := newFarBench(far)
			var wg sync.WaitGroup
			var waited atomic.Int64
			for i := range puts {
				wg.Go(func() {
					began := time.Now()
					if _, err := execute(t.Context(), b.exec, putRequest(fmt.Sprint(i), "v")); err != nil {
						t.Error(err)
					}
					waited.Add(int64(time.Since(began)))
				})
				time.Sleep(time.Millisecond)
			}
			wg.Wait()
			b.exec.Drain()
			trips := float64(waited.Load()) / puts / float64(farTrip)
			if trips > limit.trips || oracle.calls.Load() > limit.calls || !txn.CountsNothing(b.exec) {
				t.Errorf("far %v: %.2f round trips, %d calls to the oracle", far, trips, oracle.calls.Load())
			}
		})
	}
}

func TestOverlappingGroupsKeepEachStreamInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, records = 20, 30
		b, _ := newFarBench(true)
		var versions [streams][records + 1]atomic.Uint64 // by sequence number
		var wg sync.WaitGroup
		for i := range streams * records {
			wg.Go(func() {
				resp, err := execute(t.Context(), b.exec, appendRequest(fmt.Sprint(i%streams), fmt.Sprint(i)))
				if err != nil {
					t.Error(err)
					return
				}
				a := mvcc.AnswerOf[*vipkvpb.AppendResponse](resp)
				versions[i%streams][a.LastSeq].Store(a.Version)
			})
			time.Sleep(3 * time.Millisecond)
		}
		wg.Wait()
		b.exec.Drain()
		for s := range streams {
			for seq := range records {
				if before, v := versions[s][seq].Load(), versions[s][seq+1].Load(); v <= before {
					t.Errorf("stream %d: record %d has version %d after %d", s, seq+1, v, before)
				}
			}
		}
	})
}
