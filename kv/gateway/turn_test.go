package gateway

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/turn"
)

// turnRequest asks for a turn that reads the key "a", and the keys from "c" to before "f".
func turnRequest() *vipkvpb.LockRequest {
	id := reqid.New(1, [reqid.Length]byte{})
	return &vipkvpb.LockRequest{Owner: &vipkvpb.RequestId{Id: id[:]},
		Turn: &vipkvpb.Turn{Reads: [][]byte{{'a'}}, Scans: []*vipkvpb.Turn_Span{{Start: []byte("c"), End: []byte("f")}}}}
}

func (s *oneStore) takeTurn(ctx context.Context) {
	if resp, err := s.Lock(ctx, turnRequest()); !resp.GetHeld() {
		s.t.Fatalf("no turn: %v", err)
	}
}

// lockedKeys returns those of the keys "a" to "g" that refuse a Put.
func (s *oneStore) lockedKeys() (locked string) {
	for _, key := range []byte("abcdefg") {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		_, err := s.Put(ctx, &vipkvpb.PutRequest{Key: []byte{key}})
		if cancel(); rpcerr.IsLocked(err) {
			locked += string(key)
		} else if err != nil {
			s.t.Error(err)
		}
	}
	return locked
}

func TestTurnOfADeadClientDelaysEachKindOfWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, key, began := newOneStore(t), []byte("e"), time.Now()
		s.lockedKeys() // caches the route that the split outdates
		s.split(keys.Plain(storeTenant, []byte("d")))
		s.takeTurn(s.ctx)
		s.split(keys.Plain(storeTenant, key))
		ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
		defer cancel()
		ended := make(chan bool)
		end := func(answer any, err error) {
			if took := time.Since(began); err != nil || took < turn.Lease || took > turn.Lease+time.Second {
				t.Errorf("%T after %s: %v", answer, took, err)
			}
			ended <- true
		}
		go func() { end(s.Delete(ctx, &vipkvpb.DeleteRequest{Key: key})) }()
		go func() { end(s.Add(ctx, &vipkvpb.AddRequest{Key: []byte("d/new"), By: 1})) }()
		go func() { end(s.DeleteRange(ctx, &vipkvpb.DeleteRangeRequest{Start: key, At: 1})) }()
		go func() {
			end(s.Commit(ctx, &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("b")}, {Key: key}}}))
		}()
		time.Sleep(time.Second)
		_, err := s.Scan(ctx, &vipkvpb.ScanRequest{})
		if locked := s.lockedKeys(); locked != "acde" || err != nil || time.Since(began) > 1100*time.Millisecond {
			t.Errorf("%q are locked after %s: %v", locked, time.Since(began), err)
		}
		for range 4 {
			<-ended
		}
	})
}

func TestTurnLocksOnlyWhatTheRoleMayChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOneStore(t)
		policy, err := authz.Compile(&vipkvpb.Role{Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ},
			{Action: vipkvpb.Action_ACTION_WRITE, Prefix: []byte("c")}, {Action: vipkvpb.Action_ACTION_WRITE, Prefix: []byte("g")},
			{Action: vipkvpb.Action_ACTION_DELETE, Prefix: []byte("e")}}})
		s.takeTurn(context.WithValue(s.ctx, callerKey{}, &caller{principal: Principal(s.ctx).Restrict(policy)}))
		if locked := s.lockedKeys(); locked != "ce" || err != nil {
			t.Errorf("%q are locked: %v", locked, err)
		}
	})
}

func TestTurnLastsThroughASlowCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOneStore(t)
		s.takeTurn(s.ctx)
		stop := s.keepTurn(s.ctx, &vipkvpb.CommitRequest{TurnOwner: turnRequest().Owner, Conditions: []*vipkvpb.Condition{{Key: []byte("a")}}})
		time.Sleep(2 * turn.Lease)
		during, release := s.lockedKeys(), turnRequest()
		stop()
		release.Release = true
		if _, err := s.Lock(s.ctx, release); during != "a" || err != nil || s.lockedKeys() != "" {
			t.Errorf("%q were locked, and %q still are: %v", during, s.lockedKeys(), err)
		}
	})
}

func TestBadTurnsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newOneStore(t)
		for i, spoil := range []func(*vipkvpb.LockRequest){
			func(r *vipkvpb.LockRequest) { r.Owner = nil },
			func(r *vipkvpb.LockRequest) { r.Key = []byte("k") },
			func(r *vipkvpb.LockRequest) { r.Turn, r.Renew = nil, true },
			func(r *vipkvpb.LockRequest) { r.Turn.Writes = [][]byte{nil} },
			func(r *vipkvpb.LockRequest) { r.Turn.Writes = [][]byte{make([]byte, mvcc.MaxKeyBytes+1)} },
			func(r *vipkvpb.LockRequest) { r.Turn.Scans[0].End = []byte("b") },
		} {
			r := turnRequest()
			spoil(r)
			if _, err := s.Lock(s.ctx, r); !errors.As(err, new(*rpcerr.InvalidArgumentError)) && !errors.As(err, new(*rpcerr.TooLargeError)) {
				t.Errorf("request %d: %v", i, err)
			}
		}
		s.cfg.ClusterVersion = version.Fixed(version.Turns - 1)
		if _, err := s.Lock(s.ctx, turnRequest()); !errors.As(err, new(*version.ClosedError)) || s.lockedKeys() != "" {
			t.Errorf("behind a closed gate: %v", err)
		}
	})
}

// The write's request id is old, as from a client whose clock is late.
func TestWriteThatGetsThroughDelaysNoFurtherTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, release := newOneStore(t), turnRequest()
		s.takeTurn(s.ctx)
		release.Release = true
		time.AfterFunc(time.Millisecond, func() { _, _ = s.Lock(s.ctx, release) }) // a failure shows in the Put
		id := reqid.New(time.Now().UnixMilli()-2000, [reqid.Length]byte{})
		if _, err := s.Put(s.ctx, &vipkvpb.PutRequest{Key: []byte("a"), RequestId: &vipkvpb.RequestId{Id: id[:]}}); err != nil {
			t.Fatal(err)
		}
		s.takeTurn(s.ctx)
	})
}
