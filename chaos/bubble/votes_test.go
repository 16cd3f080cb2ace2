package bubble_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/stopcheck"
)

// probed is a cluster of three nodes whose probes a test reads, as Kubernetes does.
type probed struct {
	*bubble.Cluster
	t     *testing.T
	admin *client.Admin
}

func newProbed(t *testing.T, o bubble.Options) probed {
	c, err := bubble.New(t.Context(), 3, o)
	must(t, err)
	admin, err := c.Admin(t.Context())
	must(t, err)
	p := probed{c, t, admin}
	p.awaitVotes(1, 2, 3)
	return p
}

func (p probed) whyNot(n int) string {
	p.t.Helper()
	reason, err := p.NotVotingReason(p.t.Context(), n)
	must(p.t, err)
	return reason
}

func (p probed) awaitVotes(nodes ...int) {
	p.t.Helper()
	for _, n := range nodes {
		must(p.t, observe.WaitFor(p.t.Context(), 30*time.Second, fmt.Sprint("wait for /votez of node ", n),
			func() (string, error) { return p.whyNot(n), nil }))
	}
}

// watch reads /votez of the running nodes for a while. It must fail on the node bad, unless that is 0, and on no other.
func (p probed) watch(d time.Duration, bad int) {
	p.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		for n := 1; n <= p.Len(); n++ {
			if p.Running(n) && (p.whyNot(n) != "") != (n == bad) {
				p.t.Fatalf("%v before the end, /votez of node %d says %q", time.Until(end), n, p.whyNot(n))
			}
		}
	}
}

func (p probed) check(id uint64) stopcheck.Answer {
	p.t.Helper()
	answer, err := stopcheck.Check(p.t.Context(), p.admin, id, time.Minute)
	must(p.t, err)
	return answer
}

// A node returns under an address at which nobody reaches it, as a pod does while DNS has its old one. It reaches the
// others and is ready, but it must not count, not even in its first second.
func TestUnreachedNodeKeepsTheOthersFromStopping(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, stale := options(t), false
		o.Amend = func(n int, cfg *node.Config) {
			if n == 2 && stale {
				cfg.AdvertisePeer = cfg.ListenPeer + "9"
			}
		}
		p := newProbed(t, o)
		defer func() { must(t, p.Close()) }()
		must(t, p.Stop(2))
		stale = true
		must(t, p.Start(2))
		if a := p.check(3); a.Needed == 0 {
			t.Errorf("just after the start: %+v", a)
		}
		p.watch(8*time.Second, 2)
		reason, err := p.NotReadyReason(t.Context(), 2)
		if a := p.check(3); reason != "" || err != nil || a.Needed == 0 || !slices.Equal(a.Unreached, []uint64{2}) || p.check(2).Needed > 0 {
			t.Errorf("/readyz says %q, %v, and ok-to-stop %+v", reason, err, a)
		}
		must(t, p.Stop(2))
		stale = false
		must(t, p.Start(2))
		p.awaitVotes(2)
		if a := p.check(3); a.Needed > 0 {
			t.Errorf("when the node is reached again: %+v", a)
		}
	})
}

// The placement driver's node loses its power, and returns with a new volume. The survivors pass the probe throughout,
// also after a restart. The new node passes it only when it has taken over.
func TestProbeAfterALostVolume(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		p := newProbed(t, options(t))
		defer func() { must(t, p.Close()) }()
		must(t, p.admin.TransferLeader(ctx, 1, 3))
		p.watch(3*time.Second, 0)
		p.PowerLoss(3)
		p.watch(8*time.Second, 0)
		must(t, p.Stop(2))
		must(t, p.Start(2))
		p.awaitVotes(1, 2)
		p.ReplaceDirs(3, p.EmptyDirs())
		must(t, p.Start(3))
		p.watch(6*time.Second, 3)
		if why := p.whyNot(3); !strings.Contains(why, "address of node 3") || p.check(1).Needed == 0 {
			t.Errorf("the new node says %q", why)
		}
		must(t, p.admin.MarkNodeDead(ctx, 3))
		p.awaitVotes(3)
		if a := p.check(1); a.Needed > 0 {
			t.Errorf("all nodes pass the probe, and node 1 is needed: %+v", a)
		}
	})
}
