package raftstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/byterate"
)

func TestSnapshotsShareOneRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store
		s.SetSnapshotRate(1000)
		want := func(bytes uint64, pause time.Duration) {
			t.Helper()
			if got := s.sendRate.Charge(bytes); got != pause {
				t.Errorf("%d bytes: a pause of %v, want %v", bytes, got, pause)
			}
		}
		want(1000, time.Second-byterate.Credit)
		want(1000, 2*time.Second-byterate.Credit) // of another snapshot
		s.SetSnapshotRate(2000)
		want(50, time.Second)
		<-time.After(time.Hour) // an idle store saves nothing up
		want(2000, time.Second-byterate.Credit)
	})
}

func TestSnapshotYieldsByBytes(t *testing.T) {
	yields := 0
	p := snapshotPace{rate: new(byterate.Limiter), yield: func(context.Context) error { yields++; return nil }}
	for range 3*yieldBytes/snapshotChunkBytes + 1 {
		if err := p.after(t.Context(), snapshotChunkBytes); err != nil {
			t.Fatal(err)
		}
	}
	if yields != 3 {
		t.Errorf("%d yields, want 3", yields)
	}
}
