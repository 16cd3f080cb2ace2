package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// Only log entries take time here, so the time of a Commit counts its rounds of consensus.
func TestRoundsOfConsensusBeforeTheAnswer(t *testing.T) {
	for read, rounds := range map[string]time.Duration{"b": 1, "bb": 1, "c": 1, "many": 2} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newSlowWorld(t), time.Now()
			with := given
			if read == "many" {
				with = checked
			}
			w.commit(with(write(1, "ab", "1"), read, 0))
			if took := time.Since(began); took != rounds*time.Millisecond {
				t.Errorf("a transaction that reads %s and writes a and b took %s", read, took)
			}
			w.checkClean()
		})
	}
}
