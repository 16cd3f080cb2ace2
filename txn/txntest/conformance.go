package txntest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"

	ids "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn"
)

// Subject is an engine under test. It must lead Range, which must hold the keys of tenant 7.
type Subject struct {
	Engine txn.Engine
	Range  ids.RangeID
	// Split splits the range at a replicated key and returns when the split is applied. If it is nil, splits are not
	// tested.
	Split func(key []byte) error
	// Leave ends the store's leadership of the range and returns when it has ended. If it is nil, the loss of
	// leadership is not tested.
	Leave func()
}

const subjectTenant = ids.TenantID(7)

// RunEngine checks that an engine keeps the promises of txn.Engine. The tests run in virtual time, so that a slow
// machine cannot cause an election timeout and a change of leader.
func RunEngine(t *testing.T, open func(t *testing.T) Subject) {
	for name, test := range map[string]func(*testing.T, *subject){
		"AppliedIsSeen": appliedIsSeen, "StaleIsWithoutEffect": staleIsWithoutEffect, "Confirm": confirm,
		"Concurrent": concurrent, "UnknownRange": unknownRange, "AfterSplit": afterSplit, "AfterLeaving": afterLeaving,
		"RemovalRaisesSafePoint": removalRaisesSafePoint, "ProposeAll": proposeAll,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, &subject{Subject: open(t)}) })
		})
	}
}

type subject struct{ Subject }

func (s *subject) begin(t *testing.T) txn.LeaderState {
	t.Helper()
	state, err := s.Engine.Begin(t.Context(), s.Range)
	if err != nil {
		t.Fatalf("begin: %v", err)
	}
	if state.Term == 0 || state.Descriptor.GetRangeId() != uint64(s.Range) ||
		state.Descriptor.GetEpoch().GetVersion() == 0 {
		t.Fatalf("Begin returned no term, no epoch or the wrong range: %v", state)
	}
	return state
}

func subjectKey(name string) []byte {
	return keys.Version(keys.Plain(subjectTenant, []byte(name)), 100)
}

// write returns a command that writes the key with the given name. The command carries the term and epoch version of
// state.
func write(state txn.LeaderState, name string) *internalpb.Command {
	b := &storage.Batch{}
	key := subjectKey(name)
	b.Set(key, []byte("value"))
	return &internalpb.Command{
		EpochVersion: state.Descriptor.GetEpoch().GetVersion(), EvalTerm: state.Term,
		Kind: &internalpb.Command_Write{Write: &internalpb.WriteCommand{
			Tenant: uint32(subjectTenant), Batch: b.Bytes(), DeltaBytes: int64(len(key) + len("value")),
		}},
	}
}

// seen reports whether the view contains the key with the given name.
func (s *subject) seen(t *testing.T, v storage.View, name string) bool {
	t.Helper()
	_, err := v.Get(subjectKey(name))
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		t.Fatal(err)
	}
	return err == nil
}

func (s *subject) seenNow(t *testing.T, name string) bool {
	t.Helper()
	v := s.Engine.NewView()
	defer v.Close()
	return s.seen(t, v, name)
}

func appliedIsSeen(t *testing.T, s *subject) {
	state := s.begin(t)
	before := s.Engine.NewView()
	defer before.Close()
	if err := s.Engine.Propose(t.Context(), s.Range, write(state, "a")); err != nil {
		t.Fatal(err)
	}
	if !s.seenNow(t, "a") {
		t.Fatal("a view taken after a write does not show it")
	}
	if s.seen(t, before, "a") {
		t.Fatal("a view shows a write that was applied after the view was taken")
	}
}

// isRefusal reports whether err is a StaleEpochError or a NotLeaderError.
func isRefusal(err error) bool {
	var stale *rpcerr.StaleEpochError
	var leader *rpcerr.NotLeaderError
	return errors.As(err, &stale) || errors.As(err, &leader)
}

func staleIsWithoutEffect(t *testing.T, s *subject) {
	state := s.begin(t)
	wrongEpoch := write(state, "epoch")
	wrongEpoch.EpochVersion++
	if err := s.Engine.Propose(t.Context(), s.Range, wrongEpoch); !isRefusal(err) {
		t.Fatalf("Propose with a wrong epoch returned %v, want a refusal", err)
	}
	oldTerm := write(state, "term")
	oldTerm.EvalTerm--
	if err := s.Engine.Propose(t.Context(), s.Range, oldTerm); !isRefusal(err) {
		t.Fatalf("Propose with an old term returned %v, want a refusal", err)
	}
	if s.seenNow(t, "epoch") || s.seenNow(t, "term") {
		t.Fatal("a refused command had an effect")
	}
}

func confirm(t *testing.T, s *subject) {
	state := s.begin(t)
	if err := s.Engine.Confirm(t.Context(), s.Range, state.Term); err != nil {
		t.Fatalf("Confirm of the current term: %v", err)
	}
	if err := s.Engine.Confirm(t.Context(), s.Range, state.Term-1); err == nil {
		t.Fatal("Confirm of an old term succeeded")
	}
}

func concurrent(t *testing.T, s *subject) {
	state := s.begin(t)
	var wg sync.WaitGroup
	errs := make([]error, 20)
	for i := range errs {
		wg.Go(func() {
			errs[i] = s.Engine.Propose(context.Background(), s.Range, write(state, fmt.Sprint(i)))
		})
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil || !s.seenNow(t, fmt.Sprint(i)) {
			t.Fatalf("command %d: %v", i, err)
		}
	}
}

// removalRaisesSafePoint checks that the removal of versions and the new safe point take effect at the same moment: a
// view without the versions has a safe point above them.
func removalRaisesSafePoint(t *testing.T, s *subject) {
	initial := s.begin(t)
	if err := s.Engine.Propose(t.Context(), s.Range, write(initial, "a")); err != nil {
		t.Fatal(err)
	}
	safePoint := func(v storage.View) uint64 {
		state, err := s.Engine.StateIn(v, s.Range)
		if err != nil || state.Desc.GetRangeId() != uint64(s.Range) {
			t.Fatalf("StateIn returned %v, %v, want the range's state", state, err)
		}
		return state.Past.GetSafePoint()
	}
	before := s.Engine.NewView()
	defer before.Close()
	b := &storage.Batch{}
	b.Delete(subjectKey("a"))
	if err := s.Engine.Propose(t.Context(), s.Range, &internalpb.Command{
		EpochVersion: initial.Descriptor.GetEpoch().GetVersion(), EvalTerm: initial.Term,
		Kind: &internalpb.Command_Collect{Collect: &internalpb.CollectCommand{
			Batch: b.Bytes(), DeltaBytes: -int64(len(subjectKey("a")) + len("value")),
			Past: &internalpb.Past{SafePoint: 200, Removals: 1},
		}},
	}); err != nil {
		t.Fatal(err)
	}
	after := s.Engine.NewView()
	defer after.Close()
	if !s.seen(t, before, "a") || safePoint(before) != 0 ||
		s.seen(t, after, "a") || safePoint(after) != 200 {
		t.Fatalf("want the version at safe point 0, then no version at 200; got safe points %d, %d",
			safePoint(before), safePoint(after))
	}
	if got := s.begin(t).Past.GetSafePoint(); initial.Past.GetSafePoint() != 0 || got != 200 {
		t.Fatalf("Begin returned the safe points %d and %d, want 0 and 200", initial.Past.GetSafePoint(), got)
	}
	if _, err := s.Engine.StateIn(after, s.Range+1000); !isRefusal(err) {
		t.Fatalf("StateIn of an unknown range returned %v, want a refusal", err)
	}
}

func unknownRange(t *testing.T, s *subject) {
	if _, err := s.Engine.Begin(t.Context(), s.Range+1000); !isRefusal(err) {
		t.Fatalf("Begin on an unknown range returned %v, want a refusal", err)
	}
}

func afterSplit(t *testing.T, s *subject) {
	if s.Split == nil {
		t.Logf("not tested: Subject.Split is nil")
		return
	}
	before := s.begin(t)
	if err := s.Split(keys.Plain(subjectTenant, []byte("m"))); err != nil {
		t.Fatal(err)
	}
	if err := s.Engine.Propose(t.Context(), s.Range, write(before, "a")); !isRefusal(err) {
		t.Fatalf("Propose with the epoch from before the split returned %v, want a refusal", err)
	}
	after := s.begin(t)
	if after.Descriptor.GetEpoch().GetVersion() <= before.Descriptor.GetEpoch().GetVersion() {
		t.Fatalf("the epoch did not grow: %v, %v", before, after)
	}
	if err := s.Engine.Propose(t.Context(), s.Range, write(after, "a")); err != nil {
		t.Fatal(err)
	}
}

func afterLeaving(t *testing.T, s *subject) {
	if s.Leave == nil {
		t.Logf("not tested: Subject.Leave is nil")
		return
	}
	state := s.begin(t)
	s.Leave()
	if _, err := s.Engine.Begin(t.Context(), s.Range); !isRefusal(err) {
		t.Fatalf("Begin after the loss of leadership returned %v, want a refusal", err)
	}
	if err := s.Engine.Confirm(t.Context(), s.Range, state.Term); err == nil {
		t.Fatal("Confirm succeeded after the loss of leadership")
	}
	err := s.Engine.Propose(t.Context(), s.Range, write(state, "a"))
	if !isRefusal(err) || s.seenNow(t, "a") {
		t.Fatalf("Propose after the loss of leadership returned %v, want a refusal without effect", err)
	}
}

// Each proposal of a ProposeAll gets its own result, once, and only when it is applied.
func proposeAll(t *testing.T, s *subject) {
	state := s.begin(t)
	cmds := []*internalpb.Command{write(state, "0"), write(state, "1"), write(state, "2"), write(state, "3")}
	cmds[1].EvalTerm--
	results := map[int]int{}
	s.Engine.ProposeAll(t.Context(), []ids.RangeID{s.Range, s.Range, s.Range + 1001, s.Range}, cmds, func(i int, err error) {
		results[i]++
		refused := i == 1 || i == 2
		if refused && !isRefusal(err) || !refused && err != nil || s.seenNow(t, fmt.Sprint(i)) == refused {
			t.Errorf("proposal %d: %v", i, err)
		}
	})
	if want := map[int]int{0: 1, 1: 1, 2: 1, 3: 1}; !maps.Equal(results, want) {
		t.Errorf("the numbers of results are %v", results)
	}
}
