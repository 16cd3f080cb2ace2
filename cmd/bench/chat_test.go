package main

import (
	"math"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/chat"
)

func TestBackgroundWorkIsAwaitedAndCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		used := awaitIdle(t.Context(), func() time.Duration { return min(time.Since(began), time.Second) })
		if waited := time.Since(began); used != time.Second || waited != time.Second+idleProbes*idleProbe {
			t.Errorf("one second of work: counted %v, waited %v", used, waited)
		}
		f := figures{rate: 1000, serverCPU: 100}
		if f.charge(used.Seconds()/2000, 2); math.Abs(f[rate]-800) > 1e-6 || f[serverCPU] != 600 {
			t.Errorf("2,000 operations in 2 s, and then one second on one of two cores: %v", f)
		}
	})
}

func TestBestPoolIsFoundDespiteOneSlowTrial(t *testing.T) {
	for callers, want := range map[int]int{1: 1, 4: 4, 24: 24, 64: 32, 1024: 32} {
		stall := 30.0
		got, err := fastest(poolSizes(callers), func(size int) (float64, error) {
			rate := 100 - 20*math.Abs(math.Log2(float64(size)/32))
			if size == 32 {
				rate, stall = rate-stall, 0
			}
			return rate, nil
		})
		if got != want || err != nil {
			t.Errorf("%d callers: got %d connections (%v), want %d", callers, got, err, want)
		}
	}
}

func TestKeptDataOfOtherContentsIsRefused(t *testing.T) {
	dir, kept := t.TempDir(), contents{chat.Size{Tenants: 5, Conversations: 500, History: 20}, "0123", 64}
	if err := writeJSON(filepath.Join(dir, manifestFile), manifest{Contents: kept}); err != nil {
		t.Fatal(err)
	}
	if _, err := readManifest(dir, kept); err != nil {
		t.Error(err)
	}
	for _, other := range []contents{{chat.Size{}, "0123", 64}, {kept.Size, "4567", 64}, {kept.Size, "0123", 8}} {
		if _, err := readManifest(dir, other); err == nil || !strings.Contains(err.Error(), "was loaded with "+kept.String()) {
			t.Errorf("%v: %v", other, err)
		}
	}
}
