package live

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// leaderless is a cluster whose range has no leader until a certain time.
type leaderless struct {
	admin
	until time.Time
}

func (a leaderless) Status(context.Context) (*vipkvpb.StatusResponse, error) {
	s := &vipkvpb.StatusResponse{PlacementLeaderNode: 1, Ranges: 1}
	if time.Now().Before(a.until) {
		s.WithoutLeader = 1
	}
	return s, nil
}

func (leaderless) ListRanges(context.Context, []byte, int) ([]*vipkvpb.RangeInfo, []byte, error) {
	return []*vipkvpb.RangeInfo{{Id: 1}}, nil, nil
}

// The recovery in the report was 3 s longer than it took, because it included the time in which the cluster's report on
// itself may be old. A recovery longer than recoveryTimeout was not measured to its end.
func TestRecoveryIsWithoutTheSettleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, lasts := range []time.Duration{0, time.Second, 10 * time.Second, 2 * recoveryTimeout} {
			took, ok := measureRecovery(t.Context(), leaderless{until: time.Now().Add(lasts)})
			if !ok || took > lasts || took < lasts-pollInterval {
				t.Errorf("without a leader for %v: %v, %v", lasts, took, ok)
			}
		}
	})
}

type deaf struct{ workload.Store }

func (deaf) Get(context.Context, []byte) (client.Item, error) {
	return client.Item{}, errors.New("no leader")
}

// The fault hot-key counted reads that had failed, and so proved an effect that it did not have.
func TestHotKeyDoesNotCountFailedReads(t *testing.T) {
	if hammer(t.Context(), deaf{}, []byte("k")) == nil {
		t.Error("a failed read counts as an operation")
	}
}
