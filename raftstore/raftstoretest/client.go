package raftstoretest

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Key returns a key of tenant 1.
func Key(name string) []byte { return keys.Plain(1, []byte(name)) }

// Contains reports whether a descriptor's span holds a key.
func Contains(d *internalpb.Descriptor, key []byte) bool {
	return d != nil && keys.Within(key, d.Start, d.End)
}

// Leader returns the store and the status of a leader whose status satisfies ok. Among several such leaders, it chooses
// the one with the highest term. If there is none, both results are nil.
func (c *Cluster) Leader(ok func(*replica.Status) bool) (*raftstore.Store, *replica.Status) {
	var store *raftstore.Store
	var best *replica.Status
	for _, n := range c.nodes {
		s := n.Store()
		if s == nil {
			continue
		}
		s.Statuses(func(st *replica.Status) bool {
			if st.Leads && st.Descriptor != nil && ok(st) && (best == nil || st.Term > best.Term) {
				store, best = s, st
			}
			return true
		})
	}
	return store, best
}

func byID(id proto.RangeID) func(*replica.Status) bool {
	return func(st *replica.Status) bool { return st.Range == id }
}

// WaitLeader waits until a range has a leader on which Begin succeeds.
func (c *Cluster) WaitLeader(id proto.RangeID) (*raftstore.Store, *internalpb.Descriptor) {
	c.T.Helper()
	var store *raftstore.Store
	var desc *internalpb.Descriptor
	c.Wait(fmt.Sprintf("range %d has a leader", id), func() bool {
		s, _ := c.Leader(byID(id))
		if s == nil {
			return false
		}
		led, err := s.Begin(id)
		if err == nil {
			store, desc = s, led.Descriptor
		}
		return err == nil
	})
	return store, desc
}

// LeaderStore returns the id of the store that leads a range.
func (c *Cluster) LeaderStore(id proto.RangeID) proto.StoreID {
	c.T.Helper()
	s, _ := c.WaitLeader(id)
	for _, n := range c.nodes {
		if n.Store() == s {
			return n.ID
		}
	}
	c.T.Fatalf("the leader of range %d is gone", id)
	return 0
}

// ErrNoLeader means that no store claims to lead the range.
var ErrNoLeader = errors.New("no store leads the range")

// Put makes one attempt to write a key through its range's leader.
func (c *Cluster) Put(ctx context.Context, key, value []byte) error {
	s, st := c.Leader(func(st *replica.Status) bool { return Contains(st.Descriptor, key) })
	if s == nil {
		return ErrNoLeader
	}
	return Put(ctx, s, st.Range, key, value)
}

// Put makes one attempt to write a key through a store.
func Put(ctx context.Context, s *raftstore.Store, id proto.RangeID, key, value []byte) error {
	led, err := s.Begin(id)
	if err != nil {
		return err
	}
	return s.Propose(ctx, id, WriteCommand(led.Descriptor, led.Term, key, value))
}

// WriteCommand returns a command that writes a key, evaluated under a descriptor and a term. Some small writes also
// enter the journal.
func WriteCommand(d *internalpb.Descriptor, term uint64, key, value []byte) *internalpb.Command {
	var b storage.Batch
	k := keys.Data(key)
	b.Set(k, value)
	var journalAt uint64
	if sum := crc32.ChecksumIEEE(key); sum%4 == 0 && len(value) < 4<<10 {
		journalAt = uint64(sum)
	}
	return &internalpb.Command{EpochVersion: d.Epoch.Version, EvalTerm: term,
		Kind: &internalpb.Command_Write{Write: &internalpb.WriteCommand{
			Tenant: 1, JournalAt: journalAt, Batch: b.Bytes(), DeltaBytes: int64(len(k) + len(value))}}}
}

// HadNoEffect reports whether err means that a write had no effect and may be evaluated again.
func HadNoEffect(err error) bool {
	retry := rpcerr.RetryOf(err)
	return retry == rpcerr.Elsewhere || retry == rpcerr.Later || errors.Is(err, ErrNoLeader)
}

// MustPut retries a write until it is acknowledged. It also retries after an unknown outcome, because the write is
// idempotent.
func (c *Cluster) MustPut(key, value []byte) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	c.Wait(fmt.Sprintf("write %q", key), func() bool {
		err := c.Put(ctx, key, value)
		var ambiguous *rpcerr.AmbiguousError
		if err != nil && !HadNoEffect(err) && !errors.As(err, &ambiguous) {
			c.T.Fatalf("write %q: %v", key, err)
		}
		return err == nil
	})
}

// Get makes one attempt to read a key linearizably.
func (c *Cluster) Get(ctx context.Context, key []byte) ([]byte, error) {
	s, st := c.Leader(func(st *replica.Status) bool { return Contains(st.Descriptor, key) })
	if s == nil {
		return nil, ErrNoLeader
	}
	led, err := s.Begin(st.Range)
	if err != nil {
		return nil, err
	}
	if err := s.Confirm(ctx, st.Range, led.Term); err != nil {
		return nil, err
	}
	view := s.NewView()
	defer func() { _ = view.Close() }()
	state, err := replica.ReadState(view, st.Range)
	if err != nil {
		return nil, err
	}
	if !Contains(state.Desc, key) {
		return nil, &rpcerr.StaleEpochError{}
	}
	return view.Get(keys.Data(key))
}

// MustGet reads a key, waiting for a leader.
func (c *Cluster) MustGet(key []byte) (value []byte, found bool) {
	c.T.Helper()
	c.Wait(fmt.Sprintf("read %q", key), func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		v, err := c.Get(ctx, key)
		value, found = v, err == nil
		if err != nil && !HadNoEffect(err) && !errors.Is(err, storage.ErrNotFound) && ctx.Err() == nil {
			c.T.Fatalf("read %q: %v", key, err)
		}
		return err == nil || errors.Is(err, storage.ErrNotFound)
	})
	return value, found
}

// Place moves a range, step by step, until its replicas are voters on exactly the given stores.
func (c *Cluster) Place(id proto.RangeID, stores ...proto.StoreID) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	if err := c.TryPlace(ctx, id, stores...); err != nil {
		c.T.Fatal(err)
	}
}

// TryPlace is like Place, but returns an error instead of failing the test. So any goroutine may call it.
func (c *Cluster) TryPlace(ctx context.Context, id proto.RangeID, stores ...proto.StoreID) error {
	var last error // of the last step
	for {
		s, st := c.Leader(byID(id))
		if s != nil {
			step := c.nextStep(ctx, s, st, stores)
			if step == nil && placed(st.Descriptor, stores) {
				return nil
			}
			if step != nil {
				_, last = s.ChangeReplicas(ctx, id, st.Descriptor.Epoch, step)
			}
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("place range %d on %v (leader %+v): %w",
				id, stores, st, errors.Join(err, last))
		}
	}
}

// placed reports whether the replicas in d are voters on exactly the given stores.
func placed(d *internalpb.Descriptor, stores []proto.StoreID) bool {
	if len(d.Replicas) != len(stores) {
		return false
	}
	for _, p := range d.Replicas {
		if p.Role != internalpb.ReplicaRole_VOTER || !slices.Contains(stores, proto.StoreID(p.StoreId)) {
			return false
		}
	}
	return true
}

// nextStep returns the next membership change towards having voters on exactly the given stores. In order of priority,
// the step leaves the joint configuration, removes an unwanted learner, adds a missing learner, or enters a joint
// configuration that promotes the learners and demotes the unwanted voters. nextStep returns nil if no change is
// needed, or while a learner has not caught up.
func (c *Cluster) nextStep(ctx context.Context, s *raftstore.Store, st *replica.Status,
	stores []proto.StoreID) *internalpb.ChangeReplicasStep {
	d := st.Descriptor
	if replica.InJoint(d) {
		return &internalpb.ChangeReplicasStep{LeaveJoint: true}
	}
	joint := &internalpb.JointStep{}
	for _, p := range d.Replicas {
		switch {
		case p.Role == internalpb.ReplicaRole_LEARNER && !slices.Contains(stores, proto.StoreID(p.StoreId)):
			return &internalpb.ChangeReplicasStep{RemoveLearnerReplica: p.ReplicaId}
		case p.Role == internalpb.ReplicaRole_LEARNER:
			joint.PromoteReplicas = append(joint.PromoteReplicas, p.ReplicaId)
		case !slices.Contains(stores, proto.StoreID(p.StoreId)):
			joint.RemoveReplicas = append(joint.RemoveReplicas, p.ReplicaId)
		}
	}
	for _, store := range stores {
		if !slices.ContainsFunc(d.Replicas, func(p *internalpb.Replica) bool { return p.StoreId == uint64(store) }) {
			return &internalpb.ChangeReplicasStep{AddLearnerStore: uint64(store)}
		}
	}
	for _, id := range joint.PromoteReplicas {
		if !caughtUp(ctx, s, st, id) {
			return nil
		}
	}
	if len(joint.PromoteReplicas)+len(joint.RemoveReplicas) == 0 {
		return nil
	}
	return &internalpb.ChangeReplicasStep{EnterJoint: joint}
}

// caughtUp reports whether the replica with the given id has the log up to the leader's applied index, st.Applied.
func caughtUp(ctx context.Context, s *raftstore.Store, st *replica.Status, id uint64) bool {
	const orphanTicks = 1 << 30 // so large that no replica is reported as an orphan
	report, err := s.Report(ctx, orphanTicks, false)
	if err != nil {
		return false
	}
	for _, r := range report.Led {
		if r.Desc.RangeId != uint64(st.Range) {
			continue
		}
		for _, p := range r.Progress {
			if p.ReplicaId == id {
				return !p.InSnapshot && p.Match >= st.Applied
			}
		}
	}
	return false
}

func isStale(err error) bool {
	var stale *rpcerr.StaleEpochError
	return errors.As(err, &stale)
}

// pause waits a moment before a retry.
func pause(ctx context.Context) error {
	return wait.Real{}.Sleep(ctx, 2*time.Millisecond)
}
