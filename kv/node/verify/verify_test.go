package verify

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/byterate"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Each character is a replica: a letter is its digest, in upper case for a learner; - gave none; ! is quarantined.
func TestJudge(t *testing.T) {
	for replicas, want := range map[string]string{
		"a": "equal", "aaa": "equal", "aaaA": "equal", "aa-": "incomplete", "a--": "incomplete",
		"aab": "diverged b", "aaaB": "diverged b", "aaabc": "diverged b c", "aa!": "diverged",
		"abc": "undecided", "ab-": "undecided", "ab!": "undecided", "abA-": "undecided", "aab--": "undecided",
	} {
		result := &vipkvpb.Verification{}
		for _, c := range replicas {
			r := &vipkvpb.VerifiedReplica{Voter: c < 'A' || c > 'Z', Diverged: c == '!'}
			if c >= 'A' {
				r.Digest = []byte(strings.ToLower(string(c)))
			}
			result.Replicas = append(result.Replicas, r)
		}
		outvoted := judge(result)
		got := proto.Word(result.Result)
		for _, r := range outvoted {
			got += " " + string(r.Digest)
		}
		if got != want {
			t.Errorf("%s: %s, want %s", replicas, got, want)
		}
	}
}

func TestDigestCoversWhatIsReplicated(t *testing.T) {
	hash := func(change func(*internalpb.RangeState, *storage.Batch)) (string, error) {
		e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		s := &internalpb.RangeState{Desc: &internalpb.Descriptor{RangeId: 2, Start: []byte("b"), End: []byte("y")}, ReplicaId: 1}
		var b storage.Batch
		b.Set(keys.Version([]byte("k"), 5), []byte("v"))
		change(s, &b)
		encoded, _ := gproto.Marshal(s)
		b.Set(keys.Local(2, keys.KindApplied), encoded)
		if err := e.Commit(&b, false); err != nil {
			t.Fatal(err)
		}
		d, err := digest(e, &internalpb.ReplicaRef{RangeId: 2, ReplicaId: s.ReplicaId}, func(int) error { return nil })
		return string(d.GetDigest()), err
	}
	type change = func(*internalpb.RangeState, *storage.Batch)
	base, _ := hash(func(*internalpb.RangeState, *storage.Batch) {})
	for name, f := range map[string]change{
		"differs: value":      func(_ *internalpb.RangeState, b *storage.Batch) { b.Set(keys.Version([]byte("k"), 5), []byte("w")) },
		"differs: no version": func(_ *internalpb.RangeState, b *storage.Batch) { b.Delete(keys.Version([]byte("k"), 5)) },
		"differs: intent":     func(_ *internalpb.RangeState, b *storage.Batch) { b.Set(keys.Data([]byte("b")), nil) },
		"differs: safe point": func(s *internalpb.RangeState, _ *storage.Batch) { s.Past = &internalpb.Past{SafePoint: 1} },
		"same: other range":   func(_ *internalpb.RangeState, b *storage.Batch) { b.Set(keys.Data([]byte("y")), nil) },
		"same: own fields": func(s *internalpb.RangeState, _ *storage.Batch) {
			s.ReplicaId, s.Origin = 7, &internalpb.Origin{LeftRangeId: 1}
		},
	} {
		if got, err := hash(f); err != nil || (got == base) != strings.HasPrefix(name, "same") {
			t.Errorf("%s: %x against %x, %v", name, got, base, err)
		}
	}
	if _, err := hash(func(s *internalpb.RangeState, _ *storage.Batch) { s.HeldEnd = []byte("c") }); !errors.Is(err, errYielded) {
		t.Errorf("a replica that has yielded keys: %v", err)
	}
}

func TestEachRangeIsDueOnceADayAndTheyAreSpread(t *testing.T) {
	const hour, day = 3_600_000, 24 * 3_600_000
	var s schedule
	var present []proto.RangeID
	for id := range proto.RangeID(2400) {
		present = append(present, id+1)
	}
	checks, start := map[proto.RangeID]int{}, int64(1_800_000_000_123)
	for now := start; now <= start+3*day; now += hour {
		due := s.due(present, now, day)
		if len(due) > 110 {
			t.Fatalf("%d ranges are due in one hour", len(due))
		}
		for _, id := range due {
			checks[id]++
			s.checked(id, now)
		}
	}
	for _, id := range present {
		if checks[id] != 3 {
			t.Fatalf("range %d was checked %d times in three days", id, checks[id])
		}
	}
}

func TestDigestsShareOneRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Verifier
		v.SetPace(0, 1_000_000)
		a, b := v.pace.Charge(1_000_000), v.pace.Charge(1_000_000)
		<-time.After(time.Hour)
		if later := v.pace.Charge(500_000); a+byterate.Credit != time.Second || b-a != time.Second || a-later != time.Second/2 {
			t.Errorf("pauses of %v, %v and %v", a, b, later)
		}
	})
}

// Range 2 was compared as [b,y). It has split just before its quarantine, and range 3 has not started yet.
func TestTheRightHandSideOfAFreshSplitIsASuspect(t *testing.T) {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	var b storage.Batch
	for id, span := range map[proto.RangeID]string{2: "bm", 3: "my", 4: "yz", 5: "ab"} {
		encoded, _ := gproto.Marshal(&internalpb.RangeState{ReplicaId: 7, Quarantined: id == 2,
			Desc: &internalpb.Descriptor{RangeId: uint64(id), Start: []byte(span[:1]), End: []byte(span[1:])}})
		b.Set(keys.Local(id, keys.KindApplied), encoded)
	}
	if err := e.Commit(&b, false); err != nil {
		t.Fatal(err)
	}
	got, err := findSuspects(e, &internalpb.QuarantineRequest{Start: []byte("b"), End: []byte("y"),
		Replica: &internalpb.ReplicaRef{RangeId: 2, ReplicaId: 7}})
	if err != nil || len(got) != 1 || got[0].RangeId != 3 || got[0].ReplicaId != 7 {
		t.Fatalf("suspects: %v, %v; want replica 7 of range 3", got, err)
	}
}
