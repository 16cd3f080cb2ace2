package node_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// changeSettings changes settings, and waits until all live nodes have them.
func (c *cluster) changeSettings(values map[string]string, reset ...string) {
	c.t.Helper()
	if _, err := c.admin.Admin().ChangeSettings(c.t.Context(), values, reset...); err != nil {
		c.t.Fatal(err)
	}
	c.waitSetting("history", func(*vipkvpb.Setting) bool { return true })
}

func (c *cluster) waitSetting(name string, ok func(*vipkvpb.Setting) bool) {
	c.t.Helper()
	c.wait("the setting "+name, func() error {
		all, err := c.admin.Admin().ListSettings(c.t.Context())
		if err == nil && (len(all.Behind) > 0 ||
			!slices.ContainsFunc(all.Settings, func(s *vipkvpb.Setting) bool { return s.Name == name && ok(s) })) {
			return fmt.Errorf("%v", all)
		}
		return err
	})
}

func TestSettingsTakeEffectWithoutRestart(t *testing.T) {
	c := newCluster(t, 1)
	cl, ctx := c.tenant("t"), t.Context()
	value := make([]byte, 16<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	for i := range 10 {
		if _, err := cl.Put(ctx, fmt.Append(nil, i), value, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	c.changeSettings(map[string]string{"split-bytes": "64KiB"})
	c.wait("a split of the idle range", func() error {
		ranges, _, err := c.admin.Admin().ListRanges(ctx, nil, 0)
		if err == nil && len(ranges) < 3 {
			return fmt.Errorf("%d ranges", len(ranges))
		}
		return err
	})

	c.changeSettings(map[string]string{"disk-reserve-bytes": "100PiB"})
	c.wait("a refused write", func() error {
		_, err := cl.Put(ctx, []byte("k"), nil, client.PutOptions{})
		if _, full := errors.AsType[*rpcerr.DiskFullError](err); !full {
			return fmt.Errorf("the put ends with %v", err)
		}
		return nil
	})
	c.changeSettings(nil, "disk-reserve-bytes") // a cluster that takes no data still takes this
	c.wait("an accepted write", func() error {
		_, err := cl.Put(ctx, []byte("k"), nil, client.PutOptions{})
		return err
	})

	c.start(2)
	c.stop(2)
	c.changeSettings(map[string]string{"lost-after": "2s"})
	c.wait("a lost node", func() error {
		nodes, err := c.admin.Admin().ListNodes(ctx)
		if err == nil && nodes[1].State != vipkvpb.NodeState_NODE_STATE_LOST {
			if nodes[1].LastHeartbeatMsAgo > (30 * time.Second).Milliseconds() {
				t.Fatalf("the default of lost-after is still in use: %v", nodes[1])
			}
			return fmt.Errorf("%v", nodes[1])
		}
		return err
	})
}

func TestSettingsAtRestartAndJoinAndPins(t *testing.T) {
	c := newCluster(t, 1)
	c.changeSettings(map[string]string{"history": "1h", "lost-after": "30s"})
	cfg := c.config(2)
	if err := cfg.Set("lost-after", "60s"); err != nil { // the default, and yet a pin
		t.Fatal(err)
	}
	c.startWith(2, cfg)
	c.waitSetting("lost-after", func(s *vipkvpb.Setting) bool {
		return s.Value == "30s" && len(s.Pins) == 1 && s.Pins[0].Node == 2 && s.Pins[0].Value == "1m"
	})
	c.waitSetting("history", func(s *vipkvpb.Setting) bool { return slices.Equal(s.Restart, []uint64{1}) })

	c.stop(1)
	cfg = c.config(1)
	cfg.HeartbeatInterval = 20 * time.Second
	if err := node.Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "does not suit") {
		t.Fatalf("a start with a pin against the saved settings: %v", err)
	}
	c.start(1)
	c.waitSetting("history", func(s *vipkvpb.Setting) bool { return s.Value == "1h" && len(s.Restart) == 0 })
}
