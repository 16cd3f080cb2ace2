package bubble_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const onlineUsers, onlineRooms = 5, 3

func onlineUser(i int) string { return fmt.Sprint("user", i) }

// busyRoom is a conversation that one goroutine changes, so its history is known exactly. User 0 never leaves it.
type busyRoom struct {
	name     string
	messages [onlineUsers][]roomMessage // by user: those that were sent while the user was a member
	since    [onlineUsers]uint64        // the first number of the present membership; 0: none
}

type roomMessage struct{ version, seq uint64 }

// talk sends messages, and adds and removes members, until stop ends.
func (r *busyRoom) talk(t *testing.T, cl *client.Client, stop context.Context, random *rand.Rand) {
	for last := uint64(0); stop.Err() == nil; time.Sleep(time.Duration(random.IntN(2)*random.IntN(600)) * time.Millisecond) {
		var m roomMessage
		var err error
		if user := 1 + random.IntN(onlineUsers-1); last == 0 || random.IntN(4) == 0 {
			var change client.MemberChanges
			if last == 0 {
				user = 0
			}
			if last == 0 || random.IntN(2) == 0 {
				change.Record = &client.Record{}
			}
			if r.since[user] == 0 {
				change.Set, r.since[user] = []client.Member{{User: onlineUser(user)}}, last+1
			} else {
				change.Remove, r.since[user] = []string{onlineUser(user)}, 0
			}
			var done client.MembersChanged
			done, err = cl.SetMembers(t.Context(), r.name, change)
			m = roomMessage{done.Version, done.Seq}
		} else {
			var sent client.Sent
			body := make([]byte, []int{10, 10, 10, 10 << 10}[random.IntN(4)])
			sent, err = cl.Send(t.Context(), r.name, onlineUser(0), client.Record{Body: body}, client.SendOptions{})
			m = roomMessage{sent.Version, sent.Seq}
		}
		if err != nil {
			t.Errorf("%s: %v", r.name, err)
			return
		}
		for user, first := range r.since {
			if last = max(last, m.seq); first != 0 && m.seq != 0 {
				r.messages[user] = append(r.messages[user], m)
			}
		}
	}
}

// livePeriod is what a watch has got between a sync and the next one.
type livePeriod struct {
	from uint64
	got  map[string][]roomMessage
}

// plainGateway watches all users on one node without the SDK, and subscribes again when its call ends.
type plainGateway struct {
	periods  [onlineUsers][]livePeriod
	syncs    atomic.Int32
	resumeNs atomic.Int64 // it does not read before this time
}

func (g *plainGateway) run(ctx context.Context, conn *grpc.ClientConn) {
	request := &vipkvpb.SubscribeRequest{}
	for user := range onlineUsers {
		request.Start = append(request.Start, &vipkvpb.WatchStart{Id: uint64(user),
			Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Inbox{Inbox: onlineUser(user)}}})
	}
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		attempt, cancel := context.WithCancel(ctx)
		if call, err := vipkvpb.NewWatchClient(conn).Subscribe(attempt); err == nil && call.Send(request) == nil {
			g.receive(call)
		}
		cancel()
	}
}

// receive returns when the call or one of its watches has ended.
func (g *plainGateway) receive(call vipkvpb.Watch_SubscribeClient) {
	for resp, err := call.Recv(); err == nil; resp, err = call.Recv() {
		for _, e := range resp.Events {
			if e.Error != nil {
				return
			}
			for _, user := range e.Ids {
				if e.Sync {
					g.syncs.Add(1)
					g.periods[user] = append(g.periods[user], livePeriod{e.Resolved, map[string][]roomMessage{}})
				}
				for _, c := range e.Changes {
					if got := g.periods[user][len(g.periods[user])-1].got; c.Record != nil {
						got[string(c.Key)] = append(got[string(c.Key)], roomMessage{c.Version, c.Record.Seq})
					}
				}
			}
		}
		time.Sleep(time.Until(time.Unix(0, g.resumeNs.Load())))
	}
}

// check requires that each period has the first of the user's messages after its start, and the last one all of them.
func (g *plainGateway) check(t *testing.T, rooms []*busyRoom) {
	for user, periods := range g.periods {
		for i, p := range periods {
			for _, r := range rooms {
				got := p.got[r.name]
				want := slices.DeleteFunc(slices.Clone(r.messages[user]), func(m roomMessage) bool { return m.version <= p.from })
				if i < len(periods)-1 {
					want = want[:min(len(got), len(want))]
				}
				if !slices.Equal(got, want) {
					t.Errorf("user %d in %s, after the sync at %d:\n got %v\nwant %v", user, r.name, p.from, got, want)
				}
			}
		}
	}
}

// checkLoop requires that FollowInbox has yielded each of a user's messages at most once and in order, and no others. Those
// of a membership that has ended may be missing after an interruption, because History no longer has them.
func checkLoop(t *testing.T, user int, r *busyRoom, got []uint64) {
	var want []uint64
	for _, m := range r.messages[user] {
		if r.since[user] != 0 && m.seq >= r.since[user] || slices.Contains(got, m.seq) {
			want = append(want, m.seq)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the loop of user %d in %s:\n got %v\nwant %v", user, r.name, got, want)
	}
}

// Users join and leave while messages are sent. Ranges split and merge, a gateway stops reading, and each node loses its power.
func TestOnlineUsersGetTheMessagesOfTheirMemberships(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three nodes run for two minutes of virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, acme, credential := quiet(t, 3)
		defer func() { must(t, w.Close()) }()
		o := w.ClientOptions()
		o.Credential, o.Timeout = credential, time.Minute
		patient, err := client.Open(t.Context(), o)
		must(t, err)
		defer func() { must(t, patient.Close()) }()
		online, goOffline := context.WithCancel(t.Context())
		talking, stopTalking := context.WithCancel(online)
		var readers, writers sync.WaitGroup
		defer func() { goOffline(); writers.Wait(); readers.Wait() }()

		authority, err := acme.Authority(t.Context())
		must(t, err)
		roots := x509.NewCertPool()
		roots.AddCert(authority)
		var gateways [3]plainGateway // the first two share node 1
		for i := range gateways {
			conn, err := grpc.NewClient("passthrough:///"+o.Endpoints[i/2], grpc.WithContextDialer(o.Dial), grpc.WithStaticStreamWindowSize(64<<10),
				grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots})),
				grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: time.Second, Backoff: backoff.Config{BaseDelay: time.Second, MaxDelay: time.Second}}),
				grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: time.Second}))
			must(t, err)
			readers.Go(func() {
				gateways[i].run(metadata.AppendToOutgoingContext(online, "authorization", "Bearer "+credential), conn)
				_ = conn.Close() // fails only if it is closed already
			})
		}
		var yielded [onlineUsers]map[string][]uint64
		for user := range yielded {
			yielded[user] = map[string][]uint64{}
			readers.Go(func() {
				for u, err := range acme.FollowInbox(online, onlineUser(user), &client.FollowState{}, client.FollowOptions{}) {
					if err != nil && online.Err() == nil {
						t.Errorf("the loop of user %d: %v", user, err)
					}
					for _, r := range u.Records {
						yielded[user][u.Stream] = append(yielded[user][u.Stream], r.Seq)
					}
				}
			})
		}
		var rooms []*busyRoom
		for i := range onlineRooms {
			rooms = append(rooms, &busyRoom{name: fmt.Sprint("room", i)})
			r := rooms[i]
			writers.Go(func() { r.talk(t, patient, talking, rand.New(rand.NewPCG(rand.Uint64(), 0))) })
		}

		w.sleep(2 * time.Second)
		gateways[0].resumeNs.Store(time.Now().Add(18 * time.Second).UnixNano()) // a little less than a node tolerates
		// This fills its queue, from a conversation that the checks leave alone.
		for range 7 {
			_, err := patient.SetMembers(t.Context(), "large", client.MemberChanges{Set: []client.Member{{User: onlineUser(0)}},
				Record: &client.Record{Body: make([]byte, 1<<20)}})
			must(t, err)
		}
		w.splitAndMergeRooms(rooms)
		w.sleep(20 * time.Second)
		stopped, reading := gateways[0].syncs.Load(), gateways[1].syncs.Load()
		for n := 1; n <= 3; n++ {
			w.PowerLoss(n)
			w.sleep(6 * time.Second)
			w.mend()
		}
		w.sleep(20 * time.Second)
		stopTalking()
		writers.Wait()
		w.sleep(5 * time.Second)
		goOffline()
		readers.Wait()

		if stopped <= onlineUsers || reading != onlineUsers {
			t.Errorf("before the first fault, the stopped gateway had %d syncs, and its neighbour %d", stopped, reading)
		}
		for i := range gateways {
			if gateways[i].check(t, rooms); len(gateways[i].periods[0]) < 2 {
				t.Errorf("gateway %d was never interrupted, or has not come back", i)
			}
		}
		for user := range onlineUsers {
			for _, r := range rooms {
				checkLoop(t, user, r, yielded[user][r.name])
			}
		}
		t.Logf("%d messages in the first room; the gateways had %d, %d and %d syncs", len(rooms[0].messages[0]),
			gateways[0].syncs.Load(), gateways[1].syncs.Load(), gateways[2].syncs.Load())
	})
}

// splitAndMergeRooms gives each room a range of its own, and merges the last two.
func (w *world) splitAndMergeRooms(rooms []*busyRoom) {
	ctx := w.t.Context()
	admin, err := w.Admin(ctx)
	must(w.t, err)
	acme, err := admin.GetTenant(ctx, "acme")
	must(w.t, err)
	for _, r := range rooms {
		_, err := admin.SplitRange(ctx, keys.StreamPrefix(proto.TenantID(acme.Id), []byte(r.name)))
		must(w.t, err)
		w.sleep(time.Second)
	}
	ranges, err := w.Ranges(ctx)
	must(w.t, err)
	for deadline, right := time.Now().Add(time.Minute), uint64(0); ; w.sleep(time.Second / 2) {
		progress, err := admin.MergeRange(ctx, ranges[len(ranges)-2].Id, right)
		if must(w.t, err); progress.Merged {
			return
		}
		if right = progress.RightRangeId; time.Now().After(deadline) {
			w.t.Fatalf("the ranges do not merge: %s", progress.Note)
		}
	}
}
