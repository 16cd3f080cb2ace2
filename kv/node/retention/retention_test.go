package retention

import (
	"context"
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func names(count int) (all []string) {
	for i := range count {
		all = append(all, fmt.Sprintf("room/%06d", i))
	}
	return all
}

func TestRangeRemembersThatNothingHasARetention(t *testing.T) {
	onSite(t, func(s *site) {
		s.append("a", "z")
		s.pass(0, work{read: 2})
		s.append("a", "b")
		s.retain("a", 0)
		split := func() { s.split(keys.StreamPrefix(tenant, []byte("m"))) }
		for _, change := range []func(){s.forget, split, s.merge, split} {
			change()
			applied := s.state().AppliedIndex
			if s.pass(dayMs, work{}); s.state().AppliedIndex != applied {
				t.Error("the pass has written")
			}
		}
		s.retain("z", minuteMs)
		s.merge()
		s.pass(0, work{3, 1})
		s.wantFloor("z", 2)
	})
}

func TestRetentionSetDuringTheSearchIsFound(t *testing.T) {
	onSite(t, func(s *site) {
		s.append("a")
		s.afterRead = func() { s.retain("a", minuteMs) }
		s.pass(dayMs, work{read: 1})
		s.pass(0, work{1, 1})
	})
}

func TestRestoredRetentionWaitsForItsTenant(t *testing.T) {
	onSite(t, func(s *site) {
		s.pass(dayMs, work{})
		s.paused = true
		s.sendAs(tenant, &vipkvpb.LoadRequest{Streams: []*vipkvpb.LoadedStream{{Name: []byte("a"),
			Records: []*vipkvpb.Record{{Seq: 1}}, Head: &vipkvpb.HeadResponse{Exists: true, FloorSeq: 1, LastSeq: 1, KeepMs: minuteMs}}}})
		s.pass(dayMs, work{})
		s.paused = false
		s.pass(0, work{1, 1})
	})
}

// A tenant may be switched away and back between two passes. Its patches have the peer's timestamps, which may be older.
func TestOpeningAStandbyVoidsTheAgenda(t *testing.T) {
	onSite(t, func(s *site) {
		s.keepMs = dayMs
		s.append("a")
		s.pass(0, work{read: 1})
		s.pass(0, work{})
		state := s.state()
		opening := &internalpb.CollectCommand{OpenedAt: 1, Past: &internalpb.Past{Removals: state.Past.GetRemovals() + 1}}
		s.must(s.Propose(s.t.Context(), proto.FirstUserRange, &internalpb.Command{EpochVersion: state.Desc.Epoch.Version,
			EvalTerm: state.AppliedTerm, Kind: &internalpb.Command_Collect{Collect: opening}}))
		s.pass(0, work{read: 1})
	})
}

func TestInternalStreamsExpireWithoutASearchOfTheirNeighbours(t *testing.T) {
	onSite(t, func(s *site) {
		s.pass(0, work{})
		s.append("a")
		s.sendAs(keys.InternalTenant, appendOf("audit", 1))
		s.sendAs(keys.InternalTenant, &vipkvpb.RetainRequest{Stream: []byte("audit"), KeepMs: minuteMs})
		s.pass(dayMs, work{1, 1})
	})
}

func TestPassesReadWhatIsDueOrChanged(t *testing.T) {
	onSite(t, func(s *site) {
		s.keepMs = 365 * dayMs
		s.append(append(names(200), "day", "forever")...)
		s.retain("day", dayMs)
		s.retain("forever", 0)
		s.pass(0, work{read: 202})
		s.pass(dayMs, work{})
		s.pass(1, work{1, 1})
		s.pass(0, work{read: 1}) // the truncation has changed the head

		s.sendAs(tenant, &internalpb.ImportRecordsRequest{Append: &vipkvpb.AppendRequest{Stream: []byte("old"),
			Records: []*vipkvpb.Record{{TimeMs: startMs - 400*dayMs}, {TimeMs: startMs - 399*dayMs}, {}}}})
		s.retain("room/000007", minuteMs)
		s.pass(0, work{2, 2})
		s.wantFloor("old", 3)
		s.pass(300*dayMs, work{read: 2})

		s.pass(64*dayMs, work{203, 199}) // beyond what the agenda has
		s.keepMs = dayMs
		s.pass(0, work{203, 1})
		s.wantFloor("forever", 1)
	})
}

func TestRetentionThatIsLiftedDuringAPassRemovesNothing(t *testing.T) {
	for _, lift := range []func(*site){
		func(s *site) { s.keepMs = 0 },
		func(s *site) { s.retain("a", 0) },
		func(s *site) { s.retain("a", 2*dayMs) },
	} {
		onSite(t, func(s *site) {
			s.append("a")
			s.keepMs, s.afterRead = minuteMs, func() { lift(s) }
			head := s.sendAs(tenant, &vipkvpb.HeadRequest{Stream: []byte("a")}).(*vipkvpb.HeadResponse)
			s.pass(dayMs, work{read: 1})
			p, err := s.enforcer.newPass(s.t.Context())
			s.must(err)
			err = p.truncateOne(s.t.Context(), policy{tenant, minuteMs, true}, &vipkvpb.NamedHead{Stream: []byte("a"), Head: head})
			if s.wantFloor("a", 1); err != nil && err != errPolicyChanged {
				t.Error(err)
			}
		})
	}
}

func TestStreamOverSeveralRanges(t *testing.T) {
	onSite(t, func(s *site) {
		for range 3 {
			s.sendAs(tenant, appendOf("long", 200))
			s.oracle.Advance(dayMs)
		}
		s.retain("long", 3*dayMs)
		s.split(keys.StreamRecord(tenant, []byte("long"), 300))
		for _, floor := range []uint64{1, 201, 401, 601} {
			s.must(s.enforcer.pass(s.t.Context()))
			s.wantFloor("long", floor)
			s.oracle.Advance(dayMs)
		}
	})
}

// An older node leads the second range, and does nothing for a tenant whose streams begin in the first.
func TestRangesOfOlderNodesAreCovered(t *testing.T) {
	onSite(t, func(s *site) {
		s.version, s.keepMs = version.Expiry-1, minuteMs
		s.append(append(names(130), "a")...)
		s.split(keys.StreamPrefix(tenant, []byte("m")))
		s.enforcer.cfg.Led = func() []*internalpb.Descriptor { return s.led()[:1] }
		s.pass(dayMs, work{1, 1})
		s.enforcer.coverOlderNodes(s.t.Context())
		if got, own := s.work().truncated, s.state().OwnRetention; got != 131 || own != possible {
			t.Errorf("%d streams were truncated, and the range has recorded %v", got, own)
		}
	})
}

func TestManyStreamsShareACommandAndArePaced(t *testing.T) {
	onSite(t, func(s *site) {
		const count = 1000
		s.pass(0, work{})
		s.keepMs = minuteMs
		s.append(names(count)...)
		yields, applied := uint64(0), s.state().AppliedIndex
		s.enforcer.cfg.Yield = func(context.Context) error { yields++; return nil }
		s.pass(dayMs, work{count, count})
		if entries := s.state().AppliedIndex - applied; yields < entries || yields > 20 || entries > 10 {
			t.Errorf("%d yields for %d entries", yields, entries)
		}
	})
}

func TestFullAgendaBringsTheScanForward(t *testing.T) {
	a := newAgenda(policy{}, 2, 0)
	for i, name := range names(100) {
		a.set(name, int64(1+i))
	}
	if a.shrink(a.bytes / 3); len(a.due(100)) != 25 || len(a.due(25)) != 25 || a.scanMs != 26 {
		t.Errorf("%d entries are left, and the scan is at %d", len(a.dueMs), a.scanMs)
	}
}

// BenchmarkPass truncates one record in each of 10,000 streams of one range on Pebble.
func BenchmarkPass(b *testing.B) {
	s, all := newSite(b, false), names(10_000)
	s.keepMs = minuteMs
	for b.Loop() {
		b.StopTimer()
		s.append(all...)
		b.StartTimer()
		s.pass(dayMs, work{len(all), len(all)})
	}
	b.ReportMetric(float64(b.N*len(all))/b.Elapsed().Seconds(), "streams/s")
}

func TestTimestampsThatAreAheadExpireNothing(t *testing.T) {
	onSite(t, func(s *site) {
		s.append("a")
		s.oracle.Advance(10 * dayMs)
		s.append("a")
		s.keepMs, s.nowMaxMs = 30*dayMs, startMs+10*dayMs
		s.pass(365*dayMs, work{read: 1})
		s.nowMaxMs = startMs + 31*dayMs
		s.pass(0, work{1, 1})
		s.wantFloor("a", 2)
	})
}
