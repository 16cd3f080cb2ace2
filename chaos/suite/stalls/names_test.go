package stalls

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/node"
)

// namedNetwork has a name service, which knows each address by the name that nameOf gives it.
type namedNetwork struct {
	node.Network
	answers *valve
	fails   *atomic.Bool
}

const domain = ".test"

func nameOf(ip string) string { return strings.ReplaceAll(ip, ".", "-") + domain }

// LookUp implements node.NameService.
func (n namedNetwork) LookUp(ctx context.Context, host string) ([]string, error) {
	if err := n.answers.passUnless(ctx); err != nil {
		return nil, err
	} else if n.fails.Load() {
		return nil, &net.DNSError{Err: "server misbehaving", Name: host, IsTemporary: true}
	}
	return []string{strings.ReplaceAll(strings.TrimSuffix(host, domain), "-", ".")}, nil
}

// The nodes know each other only by name. The victim must reach a restarted peer again, because the third node then stops.
func TestNameService(t *testing.T) {
	inEachMode(t, func(t *testing.T, names *stuckThing, stick func()) {
		w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
			ip, port, _ := net.SplitHostPort(cfg.ListenPeer)
			network := namedNetwork{cfg.Net, &valve{}, &atomic.Bool{}}
			if n == victim {
				network.answers, network.fails = &names.valve, &names.full
			}
			cfg.Net, cfg.AdvertisePeer = network, net.JoinHostPort(nameOf(ip), port)
		})
		w.lead(victim, victim)
		stick()
		w.unaffected("the name service is stuck", 4*time.Second)
		must(t, w.cluster.Stop(2))
		must(t, w.cluster.Start(2))
		w.wait(2 * time.Second)
		must(t, w.cluster.Stop(3))
		w.expect("a peer has restarted", recovery, 4*time.Second, w.supervise)
		w.expectNoStall("the name service is stuck")
		names.mend(t)
	})
}
