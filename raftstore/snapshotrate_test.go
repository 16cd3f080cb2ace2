package raftstore

import (
	"context"
	"testing"
	"time"
)

func TestSnapshotsShareOneRate(t *testing.T) {
	var r snapshotRate
	r.set(1000)
	now := time.Unix(1000, 0)
	want := func(bytes uint64, pause time.Duration) {
		t.Helper()
		if got := r.charge(bytes, now); got != pause-rateCredit {
			t.Errorf("%d bytes: a pause of %v, want %v", bytes, got, pause-rateCredit)
		}
	}
	want(1000, time.Second)
	want(1000, 2*time.Second) // of another snapshot
	r.set(2000)
	want(1000, 2500*time.Millisecond)
	now = now.Add(time.Hour) // an idle store saves nothing up
	want(2000, time.Second)
}

func TestSnapshotYieldsByBytes(t *testing.T) {
	yields := 0
	p := snapshotPace{rate: &snapshotRate{bytesPerSecond: 1 << 40}, yield: func(context.Context) error { yields++; return nil }}
	for range 3*yieldBytes/snapshotChunkBytes + 1 {
		if err := p.after(t.Context(), snapshotChunkBytes); err != nil {
			t.Fatal(err)
		}
	}
	if yields != 3 {
		t.Errorf("%d yields, want 3", yields)
	}
}
