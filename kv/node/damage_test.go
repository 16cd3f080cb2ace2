package node_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/enginetest"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const victim = "k100-the-victim"

// clusterWithTables returns three nodes with 200 keys. Node 2 is stopped, and has them in a table.
func clusterWithTables(t *testing.T) (c *cluster, acme *client.Client, values map[string][]byte) {
	c = newCluster(t, 3)
	acme, values = c.tenant("acme"), map[string][]byte{}
	for i := range 200 {
		key, value := strings.Replace(fmt.Sprintf("k%03d", i), "k100", victim, 1), make([]byte, 2000)
		_, _ = rand.Read(value) // never fails
		c.must(second(acme.Put(t.Context(), []byte(key), value, client.PutOptions{})))
		values[key] = value
	}
	c.verified(keys.Plain(proto.TenantID(c.tenantID("acme")), []byte(victim)))
	c.stop(2)
	c.start(2) // writes the log to a table
	c.stop(2)
	return c, acme, values
}

func (c *cluster) expectValues(acme *client.Client, values map[string][]byte) {
	c.t.Helper()
	for key, value := range values {
		if item, err := acme.Get(c.t.Context(), []byte(key)); err != nil || !slices.Equal(item.Value, value) {
			c.t.Fatalf("key %s has %d bytes: %v", key, len(item.Value), err)
		}
	}
}

// exited waits until node i exits by itself, and returns its error.
func (c *cluster) exited(i int) error {
	c.t.Helper()
	select {
	case err := <-c.nodes[i-1].done:
		c.nodes[i-1].cancel()
		c.nodes[i-1].cancel = nil
		return err
	case <-time.After(patience):
		c.t.Fatalf("node %d still runs", i)
		return nil
	}
}

// problemsOf returns the kinds and texts of the problems that concern a node.
func (c *cluster) problemsOf(node uint64) (all []string, err error) {
	status, err := c.admin.Admin().Status(c.t.Context())
	for _, p := range status.GetProblemDetails() {
		if p.NodeId == node {
			all = append(all, p.Kind+": "+p.Text)
		}
	}
	return all, err
}

// anyNodeExports reports whether a running node has a metric that begins with text.
func (c *cluster) anyNodeExports(text string) bool {
	return slices.ContainsFunc(c.nodes, func(n *testNode) bool {
		resp, err := http.Get("http://" + n.addrs.HTTP + "/metrics")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		page, _ := io.ReadAll(resp.Body) // a short page lacks the text
		return strings.Contains(string(page), "\n"+text)
	})
}

// A read meets the sector on the leader. On a follower, nothing reads it but the scrub.
func TestBadSector(t *testing.T) {
	for name, leader := range map[string]uint64{"leader": 2, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			c, acme, values := clusterWithTables(t)
			sector := enginetest.SpoilTable(t, engine.DefaultFS(), c.data(1), "-the-victim")
			sector.Bad.Store(leader != 2)
			cfg := c.config(2)
			cfg.FS = sector
			c.startWith(2, cfg)
			for _, id := range []proto.RangeID{proto.SystemRange, proto.FirstUserRange} {
				c.wait("the leader", func() error { return c.admin.Admin().TransferLeader(t.Context(), uint64(id), leader) })
			}
			if leader == 2 {
				values["late"] = []byte("acknowledged by the node that fails")
				c.must(second(acme.Put(t.Context(), []byte("late"), values["late"], client.PutOptions{})))
				sector.Bad.Store(true)
			}
			c.expectValues(acme, values)
			if err := c.exited(2); !errors.Is(err, engine.ErrCorrupt) || errors.Is(err, node.ErrDiskOutage) {
				t.Fatalf("node 2 has exited with: %v", err)
			}
			values[victim] = []byte("new")
			c.must(second(acme.Put(t.Context(), []byte(victim), values[victim], client.PutOptions{})))
			c.expectValues(acme, values)
			c.wait("the report", func() error {
				all, err := c.problemsOf(2)
				if len(all) != 1 || !strings.HasPrefix(all[0], string(problem.NodeDamaged)) || !strings.Contains(all[0], sector.Path) ||
					!c.anyNodeExports(`vipkv_cluster_node_damaged{address="`+c.nodes[1].addrs.Client+`",node="2"} 1`) {
					return fmt.Errorf("the problems of node 2 are %q, or the metric is missing: %v", all, err)
				}
				return nil
			})

			c.start(2) // its files read whole again
			c.verified(keys.Plain(proto.TenantID(c.tenantID("acme")), []byte(victim)))
			c.wait("the end of the report", func() error {
				if all, err := c.problemsOf(2); len(all) > 0 || err != nil {
					return fmt.Errorf("the problems of node 2 are %q: %v", all, err)
				}
				return nil
			})
		})
	}
}

func TestAllNodesServeAgainAfterAnOutageOfTheirDisks(t *testing.T) {
	c, acme, values := clusterWithTables(t)
	c.stopAll()
	var away atomic.Bool
	disk := faultfs.InjectFS(engine.DefaultFS(), faultfs.FaultRule{Ops: faultfs.FaultRead, Active: away.Load, Err: syscall.EIO})
	configs := make([]node.Config, 3)
	for i := range configs {
		configs[i] = c.config(i + 1)
		configs[i].FS = disk
		c.startWith(i+1, configs[i])
	}
	away.Store(true)
	for i, cfg := range configs {
		for _, err := range []error{c.exited(i + 1), node.Run(t.Context(), cfg)} {
			if !errors.Is(err, node.ErrDiskOutage) {
				t.Fatalf("node %d has exited with: %v", i+1, err)
			}
		}
	}
	away.Store(false)
	for i, cfg := range configs {
		c.startWith(i+1, cfg)
	}
	c.expectValues(acme, values)
}

func TestAComparisonThatStaysIncompleteIsAWarning(t *testing.T) {
	c, _, key := clusterWithValue(t)
	warned := func(want bool) func() error {
		return func() error {
			_, err := c.admin.Admin().VerifyRange(t.Context(), key)
			status, statusErr := c.admin.Admin().Status(t.Context())
			if got := slices.ContainsFunc(status.GetWarnings(), func(w string) bool {
				return strings.Contains(w, "could not all be compared") && strings.Contains(w, "store 3")
			}); got != want {
				return fmt.Errorf("the warnings are %q", status.GetWarnings())
			}
			return errors.Join(err, statusErr)
		}
	}
	c.stop(3)
	c.wait("the warning", warned(true))
	c.start(3)
	c.verified(key)
	c.wait("the end of the warning", warned(false))
}
