package live

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/live/nemesis"
)

// If no undo had succeeded and the fault phase ended during a recovery, the report showed a recovery of 292 years.
func TestRecoveryWithoutUndoIsNotCenturies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lasts = 10 * time.Second
		r := &run{admin: leaderless{until: time.Now().Add(lasts)}}
		faultPhase, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r.awaitRecovery(faultPhase, &planned{fault: nemesis.Fault{RisksQuorum: true}}, []Node{{ID: 1}})
		err := r.finishRecovery(t.Context())
		if err != nil || r.mu.recovery < lasts || r.mu.recovery > lasts+time.Second {
			t.Errorf("without a leader for %v: %v, %v", lasts, r.mu.recovery, err)
		}
	})
}
