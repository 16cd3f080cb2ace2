package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const room = "room"

func join(id uint64, users ...string) *vipkvpb.SetMembersRequest {
	r := &vipkvpb.SetMembersRequest{Stream: []byte(room), Record: &vipkvpb.Record{}, RequestId: requestID(id)}
	for _, user := range users {
		r.Set = append(r.Set, &vipkvpb.Member{User: user})
	}
	return r
}

func leave(id uint64, user string) *vipkvpb.SetMembersRequest {
	return &vipkvpb.SetMembersRequest{Stream: []byte(room), Remove: []string{user}, RequestId: requestID(id)}
}

func (w *world) splitAt(key []byte) {
	w.engine.Split(proto.RangeID(w.engine.RangeOf(key).RangeId), key)
}

// newChat returns a world in which ada is a member of the room. The two lists of the index lie in ranges of their own.
func newChat(t *testing.T, adjust ...func(*txn.Config)) *world {
	w := newWorldAt(t, version.Newest, adjust...)
	w.splitAt(keys.Index(tenant, []byte{byte(keys.Left)}))
	w.setMembers(join(1, "ada"))
	synctest.Wait()
	return w
}

func (w *world) setMembers(r *vipkvpb.SetMembersRequest, conditions ...*vipkvpb.MemberCondition) *vipkvpb.SetMembersResponse {
	w.t.Helper()
	resp, err := w.whole.SetMembers(w.t.Context(), tenant, r, conditions...)
	if err != nil {
		w.t.Fatal(err)
	}
	return resp
}

// answer executes a command, which may take five seconds.
func answer[M gproto.Message](w *world, request gproto.Message) M {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: request})
	if err != nil {
		w.t.Fatal(err)
	}
	resp, err := w.Send(ctx, cmd)
	if err != nil {
		w.t.Fatalf("%T: %v", request, err)
	}
	return mvcc.AnswerOf[M](resp)
}

// The index is lost after each number of commands, with or without the coordinator. The room goes on (C8).
func TestRoomDoesNotDependOnTheIndex(t *testing.T) {
	for n := range int64(14) {
		synctest.Test(t, func(t *testing.T) {
			w, lostAfter, coordinatorToo := newChat(t), n/2, n%2 == 1
			var commands atomic.Int64
			withoutIndex := func(cmd *mvcc.Command) error {
				if cmd.Route.Key[keys.TenantLength] == byte(keys.SpaceInternal) {
					return errDead
				}
				return nil
			}
			healthy := w.whole
			w.whole = w.coordinator(intercepted{w, withoutIndex})
			_, _ = w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
				if commands.Add(1) <= lostAfter {
					return nil
				} else if coordinatorToo {
					return errDead
				}
				return withoutIndex(cmd)
			}}).SetMembers(t.Context(), tenant, join(2, "bob"))
			answer[*vipkvpb.SendResponse](w, &vipkvpb.SendRequest{Stream: []byte(room), User: "ada"})
			members := answer[*vipkvpb.MembersResponse](w, &vipkvpb.MembersRequest{Stream: []byte(room)}).Members
			synctest.Wait()
			w.whole = healthy
			if inbox := answer[*internalpb.IndexResponse](w, &internalpb.IndexRequest{User: "bob"}).Entries; len(inbox) != len(members)-1 {
				t.Errorf("case %d: the members are %v, and bob has %v", n, members, inbox)
			}
		})
	}
}

// A join fails because the room's range is down. The user's inbox goes on.
func TestFailedJoinLeavesTheInboxReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newChat(t)
		w.whole = w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if cmd.Route.Key[keys.TenantLength] == byte(keys.SpaceStreams) {
				return errDead
			}
			return nil
		}})
		if _, err := w.whole.SetMembers(t.Context(), tenant, join(2, "bob")); err == nil {
			t.Fatal("the join has succeeded")
		}
		if inbox := answer[*internalpb.IndexResponse](w, &internalpb.IndexRequest{User: "bob"}).Entries; len(inbox) != 0 {
			t.Errorf("bob has %v", inbox)
		}
		w.checkClean()
	})
}

// The coordinator is lost before the primary key has its intent. One recovery in each range removes all the others.
func TestStrayIntentsOfTheIndexGoTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, users := newChat(t), make([]string, 200)
		for i := range users {
			users[i] = fmt.Sprint("user\x00", i)
		}
		_, _ = w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if r, ok := cmd.Message.(*internalpb.PrewriteRequest); !ok || r.Members != nil {
				return errDead
			}
			return nil
		}}).SetMembers(t.Context(), tenant, join(2, users...))
		var locks []*vipkvpb.Lock
		for page := (*vipkvpb.LocksResponse)(nil); page == nil || len(page.ResumeToken) > 0; locks = append(locks, page.Locks...) {
			page = answer[*vipkvpb.LocksResponse](w, &vipkvpb.LocksRequest{ResumeToken: page.GetResumeToken()})
		}
		last := &vipkvpb.Lockable{Name: []byte(room), Stream: true, User: slices.Max(users), Left: true}
		if len(locks) != 2*len(users) || !gproto.Equal(locks[len(locks)-1].On, last) {
			t.Fatalf("%d locks are listed", len(locks))
		}
		w.setMembers(join(3, users[7]))
		w.checkClean()
	})
}

func TestRemovalCommitsAfterTheLeaseOfAnEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newChat(t)
		for range 2 {
			answer[*vipkvpb.SendResponse](w, &vipkvpb.SendRequest{Stream: []byte(room), User: "ada", Body: make([]byte, 17<<10)})
		}
		w.splitAt(keys.StreamRecord(tenant, []byte(room), 3))
		recall := &vipkvpb.AmendRequest{Stream: []byte(room), User: "ada", Seq: 2, Redact: true}
		until := answer[*internalpb.EditResponse](w, &internalpb.EditRequest{Amend: recall}).Until
		removed := w.setMembers(leave(2, "ada"))
		if late := answer[*internalpb.EditResponse](w, &internalpb.EditRequest{Amend: recall, Until: until}); !late.Expired || removed.Version <= until {
			t.Errorf("after the removal at %d, an edit with a lease until %d gets %v", removed.Version, until, late)
		}
		w.checkClean()
	})
}

// An update races with a removal, and with a copy of itself. It never undoes the removal, and both copies agree (C7).
func TestConditionalUpdateUndoesNoRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newChat(t)
		for id := uint64(10); id < 130; id += 3 {
			asRead := &vipkvpb.MemberCondition{User: "bob", Version: w.setMembers(join(id, "bob"), &vipkvpb.MemberCondition{User: "bob"}).Version}
			update, versions := join(id+1, "bob"), [2]uint64{}
			var racers sync.WaitGroup
			for i := range versions {
				racers.Go(func() {
					resp, err := w.whole.SetMembers(t.Context(), tenant, update, asRead)
					if versions[i] = resp.GetVersion(); err != nil && !errors.As(err, new(*rpcerr.ConditionFailedError)) {
						t.Error(err)
					}
				})
			}
			time.Sleep(time.Duration(id%4) * time.Millisecond)
			removed := w.setMembers(leave(id+2, "bob"))
			if racers.Wait(); versions[0] != versions[1] || versions[0] > removed.Version {
				t.Fatalf("the update has the versions %v, and the removal %d", versions, removed.Version)
			}
		}
		w.checkClean()
	})
}
