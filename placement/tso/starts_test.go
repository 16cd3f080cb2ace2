package tso

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func TestOnlyAFullStartIsRecorded(t *testing.T) {
	cfg, saver, last := testConfig(func(uint64) bool { return true }), &memSaver{}, proto.Timestamp(0)
	for i, step := range []struct {
		name        string
		gate, opens bool
		remembered  int64
		want        int
	}{
		{name: "before the gate"},
		{name: "the gate opens", opens: true, want: 1},
		{name: "a failover", gate: true, remembered: 5000, want: 1},
		{name: "a full start", gate: true, want: 2},
		{name: "a node that has not learnt of the gate", want: 3},
	} {
		cfg.Random, cfg.KeepsStarts = rand.Uint64, func() bool { return step.gate }
		cfg.Self = func() Reading { return Reading{Node: 1, WallMs: 5000, ClusterMs: step.remembered} }
		had := len(saver.starts)
		o, err := New(cfg, saver)
		if err != nil {
			t.Fatal(err)
		}
		if err = o.Start(t.Context(), uint64(i+1)); step.opens {
			step.gate = true
			err = errors.Join(err, o.extend(t.Context()))
		}
		next, takeErr := o.Timestamps(t.Context(), 1)
		after := proto.Timestamp(saver.starts.Last().GetAfter())
		if err = errors.Join(err, takeErr); err != nil || len(saver.starts) != step.want || after >= next || step.want > had && after < last {
			t.Fatalf("%s: %v between %d and %d, %v", step.name, saver.starts, last, next, err)
		}
		last = next
	}
}
