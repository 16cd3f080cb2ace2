package tso

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
)

// The saved bound is an hour ahead of the only clock.
func TestCalendarGoesBackOnlyByACorrection(t *testing.T) {
	const hour = 3600_000
	for gateOpen, wantLeadMs := range map[bool]int64{true: hour, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			now := func() int64 { return time.Now().UnixMilli() }
			cfg, saver := DefaultConfig(), &memSaver{members: []proto.NodeID{1}}
			saver.rec.bound = now() + hour + cfg.WindowMs
			cfg.MonotonicMs, cfg.KeepsCalendar = now, func() bool { return gateOpen }
			cfg.Self = func() Reading { return Reading{Node: 1, WallMs: now()} }
			cfg.Members = func() []proto.NodeID { return nil }
			cfg.Confirm = func(context.Context, proto.RangeID, uint64) error { return nil }
			for term, want := range []int64{0, wantLeadMs} {
				o, err := New(cfg, saver)
				if err == nil {
					err = o.Start(t.Context(), uint64(term+1))
				}
				if err != nil {
					t.Fatal(err)
				}
				stop := runIn(t.Context(), o.Run)
				if d, _ := o.Date(); d.LeadMs != want || *d.AheadMs < hour {
					t.Errorf("oracle %d starts with %+v, want a lead of %d", term, d, want)
				}
				if c, err := o.Correct(t.Context()); err != nil || c.ToMs != c.FromMs || c.LeadMs/1000 != wantLeadMs/1000 {
					t.Errorf("oracle %d: %+v, %v", term, c, err)
				}
				stop()
			}
		})
	}
}

func TestCalendarStaysRightWhileTheLeadEnds(t *testing.T) {
	k := timekeeper{readings: newReadings(10 * usPerSecond)}
	k.startTime(0, era+usPerHour, usPerHour, Reading{}, []proto.NodeID{1})
	mono := int64(0)
	for ; mono <= slewDivisor*usPerHour; mono += usPerSecond {
		k.readings.put(Reading{Node: 1, WallMs: (era + mono) / usPerMs}, mono)
		k.steer(mono)
		if off := k.calendar.At(mono) - era - mono; off < 0 || off > leadMinUs {
			t.Fatalf("after %d s, the calendar is off by %d µs", mono/usPerSecond, off)
		}
	}
	if k.calendar != k.clock {
		t.Errorf("a lead of %d µs is left", k.lead(mono))
	}
}

func TestOneClockDoesNotSetTheCalendarBack(t *testing.T) {
	k := timekeeper{readings: newReadings(10 * usPerSecond)}
	k.readings.put(Reading{Node: 2, WallMs: 1}, 0)
	k.startTime(0, era+usPerHour, 0, Reading{Node: 1, WallMs: era / usPerMs}, []proto.NodeID{1, 2, 3})
	if _, ok := k.jumpToMedian(0); !ok || k.calendar.At(0) != era {
		t.Errorf("the calendar is off by %d µs", k.calendar.At(0)-era)
	}
}
