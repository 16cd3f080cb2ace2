package txn_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/fair"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// answerOf returns the answer to a read as its caller would decode it, or its error.
func (r *room) answerOf(e *txn.Executor, m gproto.Message, encoded bool) string {
	req := request(1)
	req.Message, req.NoWait, req.Encoded = m, true, encoded
	loan := new(txn.Lender).Lend(r.t.Context())
	defer loan.End() // would spoil a cache that refers to its memory
	resp, err := execute(loan, e, req)
	if err != nil {
		return err.Error()
	}
	received := resp.Message.ProtoReflect().New().Interface()
	sent, err := codec.Marshal(resp.Message)
	if err == nil {
		err = gproto.Unmarshal(sent, received)
	}
	if history, ok := received.(*vipkvpb.HistoryResponse); ok {
		history.ResumeSeq = 0 // the gateway sets it in a page that is not encoded
	}
	return fmt.Sprint(received, err)
}

// Whatever happens to a conversation, the leader's caches answer as the store does.
func TestCachedPagesAndMembersEqualTheStore(t *testing.T) {
	var hits, passes uint64
	property := func(rt *rapid.T) {
		var plain *txn.Executor
		size := rapid.SampledFrom([]int64{1 << 20, 1 << 20, 16 << 10}).Draw(rt, "size")
		r := newRoom(t, rapid.SampledFrom([]int{3, 3, 40}).Draw(rt, "members"), func(c *txn.Config) {
			c.Leased = func(proto.RangeID, uint64) bool { return true }
			none := *c
			none.NewestBytes, none.StreamBytes, none.PageBytes = 0, 0, 0
			plain, c.StreamBytes, c.PageBytes = txn.NewExecutor(none), size, 2*size
		})
		last := uint64(1)
		user := func() string { return fmt.Sprint("u", rapid.IntRange(0, 3).Draw(rt, "user")) }
		seq := func() uint64 { return last - min(last, rapid.Uint64Range(0, 12).Draw(rt, "back")) }
		limit := func() uint32 { return rapid.SampledFrom([]uint32{5, 5, 5, 1, 8, 0}).Draw(rt, "limit") }
		compare := func(m gproto.Message) {
			switch page := m.(type) {
			case *vipkvpb.ReadRequest:
				page.Annotations = rapid.Bool().Draw(rt, "annotations")
			case *vipkvpb.HistoryRequest:
				page.Annotations = rapid.Bool().Draw(rt, "annotations")
			}
			encoded := rapid.Bool().Draw(rt, "encoded")
			if got, want := r.answerOf(r.exec, m, encoded), r.answerOf(plain, m, false); got != want {
				rt.Fatalf("%v\nhas the answer %s\nand not %s", m, got, want)
			}
		}
		send := func(*rapid.T) {
			for range rapid.IntRange(1, 7).Draw(rt, "sends") {
				s := r.sendRequest(user())
				s.Body = []byte(fmt.Sprint(last, strings.Repeat("x", rapid.SampledFrom([]int{0, 0, 0, 200, 9000}).Draw(rt, "bytes"))))
				if sent, err := r.try(r.exec, s); err == nil {
					last = sent.(*vipkvpb.SendResponse).Seq
				}
			}
		}
		annotate := func(*rapid.T) {
			a := &vipkvpb.AnnotateRequest{Stream: roomName(), Seq: seq(), Value: make([]byte, rapid.SampledFrom([]int{1, 2, 0, 3000}).Draw(rt, "value"))}
			if a.Seq != 0 && len(a.Value) <= mvcc.MaxUserAnnotationBytes {
				a.User = user()
			}
			_, _ = r.try(r.exec, &internalpb.EditRequest{Annotate: a})
		}
		latest := func(*rapid.T) { compare(&vipkvpb.ReadRequest{Stream: roomName(), Reverse: true, Limit: limit()}) }
		rt.Repeat(map[string]func(*rapid.T){
			"send": send, "send more": send,
			"annotate": annotate, "annotate more": annotate,
			"redact":   func(*rapid.T) { _, _ = r.try(r.exec, &vipkvpb.RedactRequest{Stream: roomName(), Seq: seq()}) },
			"truncate": func(*rapid.T) { _, _ = r.try(r.exec, &vipkvpb.TruncateRequest{Stream: roomName(), BeforeSeq: seq()}) },
			"mark read": func(*rapid.T) {
				_, _ = r.try(r.exec, &vipkvpb.MarkReadRequest{Stream: roomName(), User: user(), Seq: seq()})
			},
			"join": func(*rapid.T) {
				member := &vipkvpb.Member{User: user(), Data: fmt.Append(nil, last), ReadOnly: rapid.IntRange(0, 3).Draw(rt, "read-only") == 2}
				r.setMembers(&vipkvpb.SetMembersRequest{Stream: roomName(), Set: []*vipkvpb.Member{member}})()
			},
			"leave": func(*rapid.T) {
				r.setMembers(&vipkvpb.SetMembersRequest{Stream: roomName(), Remove: []string{user()}})()
			},
			"part": func(*rapid.T) {
				compare(&vipkvpb.ReadRequest{Stream: roomName(), AfterSeq: seq(), BeforeSeq: rapid.SampledFrom([]uint64{0, seq()}).Draw(rt, "before"),
					Reverse: rapid.Bool().Draw(rt, "reverse"), Limit: limit(), MaxBytes: rapid.SampledFrom([]uint32{0, 0, 150}).Draw(rt, "max")})
			},
			"latest": latest, "latest again": latest,
			"history": func(*rapid.T) {
				compare(&vipkvpb.HistoryRequest{Stream: roomName(), User: user(), Reverse: true, Limit: limit()})
			},
			"inbox from memory": func(*rapid.T) {
				part := &internalpb.InboxPartRequest{User: user(), Streams: [][]byte{roomName()}}
				streams, entries, ok := r.exec.CachedInbox(t.Context(), tenant, part.User, func([]byte) bool { return true }, new(mvcc.AnswerMemory))
				if ok && len(streams) != r.joined(part.User) {
					rt.Fatalf("the list has %q", streams)
				}
				if len(entries) == 1 && entries[0] != nil {
					passes, entries[0].Conversation.Stream = passes+1, nil
					if got, want := fmt.Sprint(&internalpb.InboxPartResponse{Entries: entries}, nil), r.answerOf(plain, part, false); got != want {
						rt.Fatalf("the entry is %s\nand not %s", got, want)
					}
				}
				r.joined(part.User)
				compare(part)
			},
			"inbox": func(*rapid.T) { compare(&internalpb.InboxPartRequest{User: user(), Streams: [][]byte{roomName()}}) },
		})
		hits += r.exec.PageStats().Hits
	}
	tooFew := func() bool { return hits < 5 || passes == 0 && !testing.Short() }
	for round := 0; tooFew() && round < 3; round++ { // the counts are random
		rapid.Check(t, property)
	}
	if tooFew() {
		t.Errorf("the cache of pages had only %d hits, and %d inboxes came from memory", hits, passes)
	}
}

func TestPlaintextLeavesTheCachesWithItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revoked atomic.Bool
		r := newRoom(t, 2, func(c *txn.Config) { c.HasKeys = func(proto.TenantID) bool { return !revoked.Load() } })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = r.exec.RunSweeps(ctx) }()
		isCached := func() bool {
			time.Sleep(6 * time.Second)
			r.counted.views = 0
			r.do(&vipkvpb.HistoryRequest{Stream: roomName(), User: "u1", Reverse: true})
			return r.counted.views == 0
		}
		if isCached() || !isCached() {
			t.Fatal("a page is not cached from its first read on")
		}
		if revoked.Store(true); isCached() {
			t.Error("a page has outlived its key")
		}
	})
}

// warmRoom is a room whose latest page, and whose inbox of u1, are cached.
type warmRoom struct {
	*room
	revoked, unleased atomic.Bool
}

func newWarmRoom(t *testing.T, configure ...func(*txn.Config)) *warmRoom {
	w := new(warmRoom)
	w.room = newRoom(t, 2, append(configure, func(c *txn.Config) {
		sealerFor := c.SealerFor
		c.Leased = func(proto.RangeID, uint64) bool { return !w.unleased.Load() }
		c.SealerFor = func(ctx context.Context, id proto.TenantID) (mvcc.Sealer, error) {
			if w.revoked.Load() {
				return nil, errors.New("revoked")
			}
			return sealerFor(ctx, id)
		}
	})...)
	send := w.sendRequest("u0")
	send.Body = []byte("secret")
	w.do(send)
	w.joined("u1")
	w.shows("u1")
	if !w.shows("u1") || w.exec.PageStats().Hits == 0 || !w.hasInbox() {
		t.Fatal("the page or the inbox is not cached")
	}
	return w
}

// shows reports whether a user's latest page has the message.
func (w *warmRoom) shows(user string) bool {
	return strings.Contains(w.answerOf(w.exec, &vipkvpb.HistoryRequest{Stream: roomName(), User: user, Reverse: true}, true), "secret")
}

func (w *warmRoom) hasInbox() bool {
	_, entries, _ := w.exec.CachedInbox(w.t.Context(), tenant, "u1", func([]byte) bool { return true }, nil)
	return len(entries) == 1 && entries[0] != nil
}

func TestCachesKeepTheRulesOfCommands(t *testing.T) {
	recall := func(w *warmRoom, e *txn.Executor) {
		if _, err := w.try(e, &vipkvpb.RedactRequest{Stream: roomName(), Seq: 2}); err != nil {
			w.t.Fatal(err)
		}
	}
	for name, serves := range map[string]func(*warmRoom) bool{
		"page after a recall": func(w *warmRoom) bool { recall(w, w.exec); return w.shows("u1") },
		"page of an earlier term": func(w *warmRoom) bool {
			w.engine.SetLeads(proto.FirstUserRange, true)
			recall(w, w.other)
			return w.shows("u1")
		},
		"page from before joining": func(w *warmRoom) bool {
			w.setMembers(&vipkvpb.SetMembersRequest{Stream: roomName(), Set: []*vipkvpb.Member{{User: "new"}}})()
			w.do(w.sendRequest("u0"))
			return !w.shows("u1") || w.shows("new")
		},
		"page without a key":    func(w *warmRoom) bool { w.revoked.Store(true); return w.shows("u1") },
		"inbox without a key":   func(w *warmRoom) bool { w.revoked.Store(true); return w.hasInbox() },
		"inbox without a lease": func(w *warmRoom) bool { w.unleased.Store(true); return w.hasInbox() },
	} {
		t.Run(name, func(t *testing.T) {
			if serves(newWarmRoom(t)) {
				t.Error("it is served")
			}
		})
	}
}

func TestCachedInboxesCountTowardsTheTenantsShare(t *testing.T) {
	var now atomic.Int64
	clock := func() time.Duration { return time.Duration(now.Load()) }
	scheduler := fair.New(fair.Config{Clock: clock})
	w := newWarmRoom(t, func(c *txn.Config) { c.Scheduler, c.Clock = scheduler, clock })
	for range 20_000 {
		now.Add(int64(time.Millisecond))
		w.hasInbox()
	}
	if asked := scheduler.Report().GetAsked(); asked < 200 {
		t.Errorf("1000 inboxes a second count as %.0f units of work", asked)
	}
}
