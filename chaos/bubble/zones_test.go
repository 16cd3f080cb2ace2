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
	"github.com/vipkv/vipkv/proto/locality"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// zonedOptions puts node n into the zone that is the nth letter of zones.
func zonedOptions(t *testing.T, zones string) bubble.Options {
	o := options(t)
	o.Tune = func(tunables *node.Tunables) { must(t, tunables.Set("lost-after", "10s")) }
	o.Amend = func(n int, cfg *node.Config) { cfg.Locality = map[string]string{"zone": zones[n-1 : n]} }
	return o
}

// awaitSurvival waits until the cluster has no problems but those of nodes that are down, and says this of its survival.
func awaitSurvival(t *testing.T, c *bubble.Cluster, says string) (s *vipkvpb.StatusResponse) {
	t.Helper()
	must(t, c.WaitStatus(t.Context(), 2*time.Minute, "wait until the cluster "+says, func(now *vipkvpb.StatusResponse) string {
		if s = now; s.Survival == nil || s.UnderReplicated > 0 || !strings.HasPrefix(locality.Survives(s.Survival), says) {
			return s.String()
		}
		return ""
	}))
	return s
}

// A cluster in two zones says what it does not survive. A third zone is added, is lost for longer than lost-after, and
// returns. Each time the ranges spread, so that the loss of another zone stops none.
func TestZoneIsAddedLostAndReturns(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: six nodes under load")
	}
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		o := zonedOptions(t, "ababcc")
		o.EndpointCount = 6
		w := newWorld(t, 4, o)
		_, err := w.SplitAndWait(ctx, "load", []byte("c"), []byte("r"), []byte("s"))
		must(t, err)
		atRisk := func() (ranges float64) {
			w.sleep(2 * time.Second)
			metrics, err := w.Metrics(ctx)
			must(t, err)
			for name, value := range metrics {
				if strings.HasPrefix(name, "vipkv_cluster_ranges_at_risk{") {
					ranges += value
				}
			}
			return ranges
		}
		exposed := func() {
			s := awaitSurvival(t, w.Cluster, "survives the loss of any node, but not of zone ")
			if len(s.Warnings) == 0 || !strings.HasPrefix(s.Warnings[0], "the loss of zone ") {
				t.Errorf("in two zones: %v", s)
			}
			// While a replica moves to the other zone, its range needs both zones and counts twice.
			var counted float64
			if !observe.Poll(ctx, 30*time.Second, func() bool { counted = atRisk(); return counted == 4*float64(s.Ranges) }) {
				t.Errorf("in two zones, the four nodes count %v ranges at risk: %v", counted, s)
			}
		}
		safe := func() {
			if s := awaitSurvival(t, w.Cluster, "survives the loss of any node or any zone"); len(s.Warnings) > 0 || atRisk() > 0 {
				t.Errorf("in three zones: %v", s)
			}
		}
		exposed()
		for range 2 {
			_, err := w.Add()
			must(t, err)
		}
		w.live = 6
		safe()
		w.during("zone c is lost", 100, func() {
			w.PowerLoss(5, 6)
			w.sleep(15 * time.Second)
			exposed()
		})
		w.mend()
		safe()
		w.during("zone a is lost", 50, func() {
			w.PowerLoss(1, 3)
			w.sleep(6 * time.Second)
			_, err := w.WaitLeaders(ctx)
			must(t, err)
		})
		w.mend()
		w.finish(200)
	})
}

// Two nodes without a label may be in one zone, which the placement driver cannot see.
func TestStatusWarnsOfNodesWithoutAZone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := options(t)
		o.Amend = func(n int, cfg *node.Config) {
			if n == 1 {
				cfg.Locality = map[string]string{"zone": "a"}
			}
		}
		c, err := bubble.New(t.Context(), 3, o)
		must(t, err)
		defer func() { must(t, c.Close()) }()
		s := awaitSurvival(t, c, "survives the loss of any node or any zone")
		if len(s.Warnings) != 1 || !strings.HasPrefix(s.Warnings[0], "the label zone is missing on 2 of 3 nodes") {
			t.Error(s.Warnings)
		}
	})
}

// With five replicas, the system range and a tenant go on without two nodes. The range's leader returns to its zone.
func TestSystemRangeIsPlaced(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: five nodes")
	}
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, err := bubble.New(ctx, 5, zonedOptions(t, "abcde"))
		must(t, err)
		defer func() { must(t, c.Close()) }()
		acme, err := c.Tenant(ctx, "acme")
		must(t, err)
		admin, err := c.Admin(ctx)
		must(t, err)
		_, err = admin.PlaceTenant(ctx, "acme", &vipkvpb.PlacementPolicy{Replicas: 5})
		must(t, err)
		_, err = admin.PlaceSystemRange(ctx, &vipkvpb.PlacementPolicy{Replicas: 5, Leaders: map[string]string{"zone": "e"}})
		must(t, err)
		awaitPlaced := func() {
			must(t, observe.WaitFor(ctx, time.Minute, "wait for the placement", func() (string, error) {
				system, err := admin.SystemRangePlacement(ctx)
				tenant, _ := admin.TenantPlacement(ctx, "acme")
				s, _ := c.Status(ctx)
				if system.GetRangesPlaced() != 1 || len(system.Nodes) != 5 || len(tenant.GetNodes()) != 5 ||
					tenant.RangesPlaced < tenant.Ranges || s.GetPlacementLeaderNode() != 5 {
					return fmt.Sprint(system, tenant, s), err
				}
				return "", nil
			}))
		}
		awaitPlaced()
		c.PowerLoss(1, 5)
		_, err = acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{})
		must(t, err)
		must(t, c.Start(1))
		must(t, c.Start(5))
		awaitPlaced()
	})
}

func TestFollowerReadsStayInTheClientsZone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, err := bubble.New(ctx, 3, zonedOptions(t, "abc"))
		must(t, err)
		defer func() { must(t, c.Close()) }()
		credential, err := c.NewTenant(ctx, "acme")
		must(t, err)
		for near, zone := range []string{"a", "b", "c"} {
			o := c.ClientOptions()
			o.Credential, o.Locality = credential, map[string]string{"zone": zone}
			cl, err := client.Open(ctx, o)
			must(t, err)
			defer cl.Close()
			_, err = cl.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{})
			must(t, err)
			read := func() time.Duration {
				began := time.Now()
				_, _, err := cl.Followers(client.FollowerOptions{MaxStaleness: time.Hour}).Get(ctx, []byte("k"), 0)
				must(t, err)
				return time.Since(began)
			}
			read()
			time.Sleep(time.Second) // the client has connected to the replica
			const far = 200 * time.Millisecond
			for n := 1; n <= 3; n++ {
				if n != near+1 {
					c.Net.Delay(c.ClientAddr(), c.Addr(n), far)
				}
			}
			var took []time.Duration
			for range 10 {
				took = append(took, read())
			}
			if slices.Max(took) >= far {
				t.Errorf("from zone %s, some reads have left the zone: %v", zone, took)
			}
			for n := 1; n <= 3; n++ {
				c.Net.Delay(c.ClientAddr(), c.Addr(n), 0)
			}
		}
	})
}
