package bubble_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
)

const roamers, roamedRooms = 6, 8

// roaming is a cluster whose users join rooms and move between nodes while each room gets messages. Nobody leaves a room.
type roaming struct {
	*world
	credential string
	tenant     proto.TenantID
	admin      *client.Admin
	writer     *client.Client
	gateways   []*client.Client // gateways[n-1] reaches only node n

	firstSeq [roamedRooms][roamers]uint64 // 0: no member
	lastSeq  [roamedRooms]uint64
	states   [roamers]client.FollowState
	got      [roamers]map[string][]uint64
}

func roamedRoom(i int) string { return fmt.Sprint("room", i) }

func newRoaming(t *testing.T, nodes int, o bubble.Options) *roaming {
	c, err := bubble.New(t.Context(), nodes, o)
	must(t, err)
	r := &roaming{world: &world{Cluster: c, t: t, live: nodes}}
	r.admin, err = c.Admin(t.Context())
	must(t, err)
	created, credential, err := r.admin.CreateTenant(t.Context(), "acme")
	must(t, err)
	r.credential, r.tenant = credential, proto.TenantID(created.Id)
	r.writer = r.through(0)
	for n := 1; n <= nodes; n++ {
		r.gateways = append(r.gateways, r.through(n))
	}
	for user := range r.got {
		r.got[user] = map[string][]uint64{}
	}
	for room := range roamedRooms {
		must(t, r.join(room, room%roamers))
	}
	return r
}

// through returns a patient client that reaches only node n, or all nodes if n is 0.
func (r *roaming) through(n int) *client.Client {
	o := r.ClientOptions()
	o.Credential, o.Timeout = r.credential, time.Minute
	if dial := o.Dial; n != 0 {
		o.Endpoints = o.Endpoints[n-1 : n]
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != o.Endpoints[0] {
				return nil, net.ErrClosed
			}
			return dial(ctx, addr)
		}
	}
	cl, err := client.Open(r.t.Context(), o)
	must(r.t, err)
	return cl
}

func (r *roaming) close() {
	for _, cl := range append(r.gateways, r.writer) {
		must(r.t, cl.Close())
	}
	must(r.t, r.Close())
}

func (r *roaming) join(room, user int) error {
	done, err := r.writer.SetMembers(r.t.Context(), roamedRoom(room),
		client.MemberChanges{Set: []client.Member{{User: onlineUser(user)}}, Record: &client.Record{}})
	r.firstSeq[room][user], r.lastSeq[room] = done.Seq, done.Seq
	return err
}

func (r *roaming) send(room int) error {
	sent, err := r.writer.Send(r.t.Context(), roamedRoom(room), onlineUser(room%roamers), client.Record{Body: []byte("hi")}, client.SendOptions{})
	r.lastSeq[room] = sent.Seq
	return err
}

// talk sends bursts of messages to a room until stop ends. Two of them have a join in their middle.
func (r *roaming) talk(stop context.Context, room int) {
	for joins := 0; stop.Err() == nil; time.Sleep(rand.N(600 * time.Millisecond)) {
		err := r.send(room)
		if user := rand.IntN(roamers); err == nil && joins < 2 && r.firstSeq[room][user] == 0 && rand.IntN(15) == 0 {
			err, joins = r.join(room, user), joins+1
		}
		if err == nil {
			err = r.send(room)
		}
		if err != nil {
			r.t.Errorf("room %d: %v", room, err)
			return
		}
	}
}

// follow keeps a user online on node n until ctx ends.
func (r *roaming) follow(ctx context.Context, user, n int) {
	for u, err := range r.gateways[n-1].FollowInbox(ctx, onlineUser(user), &r.states[user], client.FollowOptions{}) {
		if err != nil && ctx.Err() == nil {
			r.t.Logf("user %d on node %d: %v", user, n, err) // a loop cannot begin while its node is down
		}
		for _, record := range u.Records {
			r.got[user][u.Stream] = append(r.got[user][u.Stream], record.Seq)
		}
	}
}

// roam runs events while the rooms are busy and the users move. The users then settle, but none on the last node.
// roam requires that each has all messages, and that the last node gets no further ones although it has a user online.
func (r *roaming) roam(events func()) {
	t, last := r.t, r.Len()
	online, goOffline := context.WithCancel(t.Context())
	moving, settle := context.WithCancel(online)
	talking, stopTalking := context.WithCancel(online)
	var readers, writers sync.WaitGroup
	defer func() { goOffline(); writers.Wait(); readers.Wait() }()
	for n := 1; n <= last; n++ { // these users have no rooms, and keep each node's subscriptions going
		readers.Go(func() {
			for range r.gateways[n-1].FollowInbox(online, "nobody", &client.FollowState{}, client.FollowOptions{}) {
			}
		})
	}
	for user := range roamers {
		readers.Go(func() {
			for ; moving.Err() == nil; time.Sleep(time.Duration(rand.IntN(2)) * rand.N(time.Second)) {
				visit, leave := context.WithTimeout(moving, rand.N(3*time.Second))
				r.follow(visit, user, 1+rand.IntN(last))
				leave()
			}
			r.follow(online, user, 1+user%(last-1))
		})
	}
	for room := range roamedRooms {
		writers.Go(func() { r.talk(talking, room) })
	}
	events()
	settle()
	r.sleep(2 * time.Second)
	stopTalking()
	writers.Wait()
	r.sleep(10 * time.Second)

	pushed := func(n int) float64 {
		value, err := r.Metric(t.Context(), n, "vipkv_watch_pushed_changes_total")
		must(t, err)
		return value
	}
	withMembers, without := pushed(1), pushed(last)
	for i := range 5 * roamedRooms {
		must(t, r.send(i%roamedRooms))
	}
	r.sleep(3 * time.Second)
	users, err := r.Metric(t.Context(), last, "vipkv_online_users")
	if withMembers, without = pushed(1)-withMembers, pushed(last)-without; withMembers == 0 || without != 0 || users != 1 || err != nil {
		t.Errorf("a node with members got %v changes, and one without got %v for its %v users: %v", withMembers, without, users, err)
	}
	goOffline()
	readers.Wait()
	r.check()
}

func (r *roaming) check() {
	memberships, messages := 0, 0
	for room, firsts := range r.firstSeq {
		for user, first := range firsts {
			var want []uint64
			for seq := first; first != 0 && seq <= r.lastSeq[room]; seq++ {
				want = append(want, seq)
			}
			if got := r.got[user][roamedRoom(room)]; !slices.Equal(got, want) {
				r.t.Errorf("user %d in room %d:\n got %v\nwant %v", user, room, got, want)
			}
			memberships, messages = memberships+min(1, len(want)), messages+len(want)
		}
	}
	r.t.Logf("%d deliveries in %d memberships", messages, memberships)
}

func (r *roaming) split(room int) {
	_, err := r.admin.SplitRange(r.t.Context(), keys.StreamPrefix(r.tenant, []byte(roamedRoom(room))))
	must(r.t, err)
}

// moveLeaders asks each of the tenant's ranges for another leader, one range a second. A range that is busy may refuse.
func (r *roaming) moveLeaders() {
	ranges, err := r.Ranges(r.t.Context())
	must(r.t, err)
	moved := 0
	for _, info := range ranges[1:] {
		to := info.Replicas[0].StoreId
		if to == info.LeaderStore {
			to = info.Replicas[1].StoreId
		}
		if r.admin.TransferLeader(r.t.Context(), info.Id, to) == nil {
			moved++
		}
		r.sleep(time.Second)
	}
	if moved == 0 {
		r.t.Error("no leader has moved")
	}
}

// Users join rooms, come online and change nodes, while ranges split, merge and get new leaders.
func TestOnlineUsersRoam(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three nodes run for a minute of virtual time")
	}
	inBubble(t, func(t *testing.T) {
		r := newRoaming(t, 3, options(t))
		defer r.close()
		r.roam(func() {
			r.sleep(2 * time.Second)
			r.splitAndMergeRooms([]*busyRoom{{name: roamedRoom(2)}, {name: roamedRoom(4)}, {name: roamedRoom(6)}})
			r.moveLeaders()
			r.PowerLoss(r.leader())
			r.sleep(3 * time.Second)
			r.mend()
			r.split(7)
			r.moveLeaders()
		})
	})
}

// The same across an upgrade. The subscriptions from before it are replaced by ones that follow the users.
func TestOnlineUsersRoamWhileTheGateOpens(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three nodes run for a minute of virtual time")
	}
	inBubble(t, func(t *testing.T) {
		o, binary := options(t), version.Scale-1
		o.Amend = func(_ int, cfg *node.Config) { cfg.OlderBinary = binary }
		r := newRoaming(t, 3, o)
		defer r.close()
		r.roam(func() {
			r.split(4)
			binary = version.Newest
			for n := 1; n <= r.Len(); n++ {
				r.sleep(2 * time.Second)
				must(t, r.Stop(n))
				r.mend()
			}
			r.moveLeaders()
			if n := sumMetric(t, r.Cluster, "vipkv_watch_interest_updates_total"); n != 0 {
				t.Errorf("%d updates of interests were sent before the gate has opened", n)
			}
			_, err := r.admin.FinishUpgrade(t.Context(), 0)
			must(t, err)
			r.sleep(8 * time.Second)
		})
	})
}
