package live

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// apiDriver injects faults that need no access to hosts: admin calls on ranges of the run's tenant, and actions of the
// run's own clients.
type apiDriver struct{ *run }

// Name implements Driver.
func (*apiDriver) Name() string { return "api" }

// Can implements Driver.
func (d *apiDriver) Can(fault string) bool { return d.faults()[fault] != nil }

// Prepare implements Driver.
func (d *apiDriver) Prepare(_ context.Context, req FaultRequest) (Injection, error) {
	return d.faults()[req.Fault](req)
}

// transfer prepares a fault that moves a random range's leadership to another voter. times is the number of transfers.
// If it is more than 1, the leadership moves back and forth.
func (d *apiDriver) transfer(req FaultRequest, times int) (Injection, error) {
	ranges := req.view.rangesOf(d.tenant)
	if len(ranges) == 0 {
		return Injection{}, errors.New("the run has no ranges yet")
	}
	r := ranges[req.rand.IntN(len(ranges))]
	followers := slices.DeleteFunc(slices.Clone(r.Replicas), func(p *vipkvpb.ReplicaInfo) bool {
		return p.StoreId == r.LeaderStore || !p.Live || p.Role != vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER
	})
	if r.LeaderStore == 0 || len(followers) == 0 {
		return Injection{}, fmt.Errorf("range %d has no leader, or no other live voter", r.Id)
	}
	to, done := followers[req.rand.IntN(len(followers))].StoreId, 0
	return Injection{
		Text:   fmt.Sprintf("vipkv range transfer %d s%d", r.Id, to),
		Target: fmt.Sprintf("range %d", r.Id),
		Undo:   Undo{Text: "nothing: the placement driver balances leaders by itself"},
		Inject: func(ctx context.Context) error {
			for ; done < times; done++ {
				store := []uint64{to, r.LeaderStore}[done%2]
				if err := d.admin.TransferLeader(ctx, r.Id, store); err != nil {
					return err
				}
			}
			return nil
		},
		Effective: func(context.Context) (bool, string) {
			return done > 0, fmt.Sprintf("%d transfers between s%d and s%d", done, r.LeaderStore, to)
		},
	}, nil
}

// split prepares a fault that splits a range at a random key of the run's workloads.
func (d *apiDriver) split(req FaultRequest) (Injection, error) {
	key := keys.Plain(d.tenant, []byte(d.sampleKey(req.rand)))
	var at []byte
	prefix := keys.Plain(d.tenant, nil)
	return Injection{
		Text:   "vipkv range split --hex " + hex.EncodeToString(key),
		Target: "a range of the run",
		Undo:   Undo{Text: "nothing: a split is permanent"},
		Inject: func(ctx context.Context) (err error) {
			at, err = d.admin.SplitRange(ctx, key)
			return err
		},
		Effective: func(context.Context) (bool, string) {
			return at != nil, fmt.Sprintf("a range begins at %q", at[min(len(at), len(prefix)):])
		},
	}, nil
}

// disconnect prepares a fault that closes the connections of all the run's clients. The clients then reconnect.
func (d *apiDriver) disconnect() Injection {
	closed := 0
	return Injection{
		Text:   "close the connections of the run's clients",
		Target: "clients",
		Undo:   Undo{Text: "nothing: the clients connect again"},
		Inject: func(context.Context) error { closed = d.conns.close(); return nil },
		Effective: func(context.Context) (bool, string) {
			return closed > 0, fmt.Sprintf("%d connections were closed", closed)
		},
	}
}

const (
	hotClients = 4  // number of clients that the fault "hot-key" starts
	hotOpsMin  = 20 // minimum number of operations for the fault to count as effective
)

// hotKey prepares a fault in which additional clients read and write one key without a pause.
func (d *apiDriver) hotKey(req FaultRequest) Injection {
	key := []byte(d.prefix + "hot")
	var ops atomic.Int64
	return Injection{
		Text:   fmt.Sprintf("%d clients read and write key %s for %v", hotClients, key, req.Hold),
		Target: "clients",
		Undo:   Undo{Text: "nothing: the clients stop by themselves"},
		Inject: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, req.Hold)
			context.AfterFunc(ctx, cancel)
			for range hotClients {
				go func() { // ends with ctx, after the call in flight
					for ctx.Err() == nil {
						if hammer(ctx, d.clients[d.tenantName], key) == nil {
							ops.Add(1)
						}
					}
				}()
			}
			return nil
		},
		Effective: func(context.Context) (bool, string) {
			return ops.Load() >= hotOpsMin, fmt.Sprintf("%d operations on the key", ops.Load())
		},
	}
}

// hammer reads and writes a key once.
func hammer(ctx context.Context, s workload.Store, key []byte) error {
	if _, err := s.Get(ctx, key); err != nil && !errors.Is(err, client.ErrNotFound) {
		_ = observe.Sleep(ctx, 10*time.Millisecond) // back off before the caller tries again
		return err
	}
	_, err := s.Put(ctx, key, []byte("hot"), client.PutOptions{})
	return err
}

// faults returns the functions that prepare the driver's faults, by name.
func (d *apiDriver) faults() map[string]func(FaultRequest) (Injection, error) {
	return map[string]func(FaultRequest) (Injection, error){
		"transfer-leader": func(req FaultRequest) (Injection, error) { return d.transfer(req, 1) },
		"ping-pong":       func(req FaultRequest) (Injection, error) { return d.transfer(req, 4) },
		"split":           d.split,
		"disconnect":      func(FaultRequest) (Injection, error) { return d.disconnect(), nil },
		"hot-key":         func(req FaultRequest) (Injection, error) { return d.hotKey(req), nil },
	}
}
