package pairs_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
)

// The restored moment lies in a part without starts. The replay needs them to tell what precedes the erasure.
func TestIdleBackupsDoNotRepeatTheStarts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, destination := newPaired(t, 1), newDestination(t)
		p.cut()
		idleBytes := func(restarts int) int64 {
			for range restarts {
				p.east.restart()
				p.east.resume(false)
			}
			p.east.adaSays(p, "old")
			p.east.backUp(destination)
			p.east.backUp(destination)
			job := backup.NewJob(backup.Config{Admin: p.east.admin, Archive: destination, Name: "job", FullAfter: 100, Hold: time.Hour})
			sure(job.Run(t.Context(), false))(t)
			return job.Progress.Bytes.Load()
		}
		if young, old := idleBytes(3), idleBytes(6); young == 0 || old > young+20 {
			t.Errorf("a run without changes stores %d bytes after three restarts, and %d after nine", young, old)
		}
		time.Sleep(5 * time.Second)
		p.west.restores(destination, 0, p.east.contents("bank"))
		p.west.replays(p.east.eraseAda("bank"), ":in : :in :]", "at-0")
	})
}
