package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

type countedForeground struct {
	Foreground
	paced, debts int
}

func (f *countedForeground) Guarding() bool { return true }
func (f *countedForeground) PaceTable()     { f.paced++ }
func (f *countedForeground) ReportDebt()    { f.debts++ }

func TestTablesGiveWayOnlyWhileTheyKeepUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, behind := &countedForeground{}, false
		p := tablePace{foreground: func() Foreground { return f }, isBehind: func() bool { return behind }}
		want := func(what string, flush bool, paced, debts int) {
			*f = countedForeground{}
			if p.step(flush); *f != (countedForeground{paced: paced, debts: debts}) {
				t.Errorf("%s: %+v", what, *f)
			}
		}
		p.beginFlush(pebble.FlushInfo{InputBytes: 100}, 100)
		want("a flush", true, 1, 0)
		p.ingesting.Add(1)
		want("a flush during an ingestion", true, 0, 0)
		p.ingesting.Add(-1)
		p.hurryFlush()
		want("a flush with a full memtable behind it", true, 0, 0)
		p.beginFlush(pebble.FlushInfo{InputBytes: 200}, 100)
		want("a flush of two memtables", true, 0, 0)
		want("a compaction", false, 1, 0)
		p.beginFlush(pebble.FlushInfo{InputBytes: 100}, 100)
		time.Sleep(flushPacedMax)
		want("a long flush", true, 0, 0)
		behind = true
		want("a compaction that is behind", false, 0, 1)
	})
}
