package cluster

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestNodeRemoveSaysWhatItDid(t *testing.T) {
	for asJSON, want := range map[bool]string{
		false: "node 3 (n3:7401) has been removed from the cluster\n",
		true:  `"removed":3`,
	} {
		var out bytes.Buffer
		a := &cli.App{Out: &out, JSON: asJSON}
		if err := printRemoved(a, 3, "n3:7401"); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("json %t: %v, %q", asJSON, err, out.String())
		}
	}
}

// A node can be stopped when it leads no ranges and no range needs it for its quorum. If a new placement driver has
// not heard from a node yet, its 0 leaders mean nothing.
func TestDrainProgress(t *testing.T) {
	for _, c := range []struct {
		node *vipkvpb.Node
		text string
		done bool
	}{
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE, Leaders: 4}, "leads 4 ranges", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE, Leaders: 1}, "leads 1 range", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE, Needed: 2}, "leads no ranges, but is needed for the quorum of 2 ranges", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE}, "leads no ranges and can be stopped", true},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_UNREACHABLE, LastHeartbeatMsAgo: 300}, "has not reported to the placement driver yet", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_UNKNOWN, LastHeartbeatMsAgo: 9000}, "has not reported to the placement driver yet", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LOST, LastHeartbeatMsAgo: 90_000}, "is lost and drained", true},
	} {
		if text, done := drainProgress(c.node); text != c.text || done != c.done {
			t.Errorf("%v: %q, %t", c.node, text, done)
		}
	}
}

func TestConfigAsPeopleWriteIt(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	const text = "\ufeffdata: ~/store\r\nkeyfile: k\r\nnames: kv.example.net\r\nset:\r\n  history: 1d\r\n  cache-bytes: 1GiB\r\n"
	locator := nodeLocator{config: writeFile(t, "c.yaml", text)}
	cfg, _, err := locator.find()
	if err != nil || cfg.Validate() != nil || cfg.Data != home+"/store" || !slices.Equal(cfg.Names, []string{"kv.example.net"}) {
		t.Errorf("%+v, %v, %v", cfg, err, cfg.Validate())
	}
	tunables := node.DefaultTunables()
	for name, value := range cfg.Set {
		if err := tunables.Set(name, value); err != nil {
			t.Error(err)
		}
	}
	if tunables.History != 24*time.Hour || tunables.CacheBytes != 1<<30 {
		t.Errorf("%+v", tunables)
	}
	// A node whose data is in a directory named ~ still finds it.
	if err := os.Mkdir("~", 0o700); err != nil {
		t.Fatal(err)
	}
	if cfg, _, err := locator.find(); err != nil || cfg.Data != "~/store" {
		t.Errorf("%q, %v", cfg.Data, err)
	}
}

func TestRangeWithoutKnownLeaderHasNoDeadReplica(t *testing.T) {
	r := &vipkvpb.RangeInfo{Replicas: []*vipkvpb.ReplicaInfo{{StoreId: 1, Role: vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER}}}
	unknown := replicaList(r)
	r.LeaderStore = 2
	if dead := replicaList(r); unknown != "s1?" || dead != "s1!" {
		t.Errorf("without a leader %q, with one %q", unknown, dead)
	}
}
