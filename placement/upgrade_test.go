package placement

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// upgrading is a cluster of three nodes at version 1, whose nodes save what the driver tells them.
type upgrading struct {
	*cluster
	term  uint64
	saved map[uint64]*internalpb.VersionReport // nil for a node on a binary of version 1
	infos map[uint64]*internalpb.NodeInfo
}

func newUpgrading(t *testing.T) *upgrading {
	u := &upgrading{cluster: newCluster(t), term: 1, saved: map[uint64]*internalpb.VersionReport{},
		infos: map[uint64]*internalpb.NodeInfo{}}
	u.join(2)
	u.join(3)
	for n := range uint64(3) {
		u.infos[n+1] = address(int(n + 1))
		u.infos[n+1].NodeId = n + 1
	}
	u.failOver()
	u.report(1, 2, 3)
	return u
}

func (u *upgrading) failOver() {
	u.term++
	u.driver = active(u.t, u.state, u.clock, u.term)
	u.driver.cfg.Timestamp = func(context.Context) (proto.Timestamp, error) { return proto.Timestamp(u.seq << 20), nil }
}

// install gives nodes the newest binary.
func (u *upgrading) install(nodes ...uint64) {
	for _, n := range nodes {
		u.saved[n] = &internalpb.VersionReport{Newest: uint32(version.Newest), Format: 1, Version: 1}
		u.infos[n].NewestVersion = uint32(version.Newest)
	}
	u.report(nodes...)
}

// report sends a heartbeat of each node, and fails if an answer has a version above the format of a node.
func (u *upgrading) report(nodes ...uint64) {
	u.t.Helper()
	for _, n := range nodes {
		u.seq++
		resp, err := u.driver.Heartbeat(u.t.Context(), &internalpb.HeartbeatRequest{Node: u.infos[n], Saved: u.saved[n],
			Store: &internalpb.StoreInfo{StoreId: n, NodeId: n, BootEpoch: 1}, Sequence: u.seq})
		if err != nil {
			u.t.Fatal(err)
		}
		for other := range u.infos {
			if version.Of(resp.Version.GetVersion()) > version.Of(u.saved[other].GetFormat()) {
				u.t.Fatalf("the record is %v, and node %d has saved %v", resp.Version, other, u.saved[other])
			}
		}
		if s := u.saved[n]; s != nil {
			u.saved[n] = &internalpb.VersionReport{Newest: s.Newest, Format: max(s.Format, resp.Version.GetTarget()),
				Version:          max(s.Version, resp.Version.GetVersion()),
				SettingsRevision: max(s.SettingsRevision, resp.Settings.GetRevision())}
		}
	}
}

// rounds lets the nodes report and the driver flush, often enough for all steps.
func (u *upgrading) rounds(nodes ...uint64) {
	u.t.Helper()
	for range 6 {
		u.report(nodes...)
		if err := u.driver.Flush(u.t.Context()); err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u *upgrading) expect(step string, at version.Version, waitingFor ...uint64) {
	u.t.Helper()
	got, err := u.driver.UpgradeStatus()
	if err != nil || proto.Word(got.Step) != step || got.Version != uint32(at) || !slices.Equal(got.WaitingFor, waitingFor) {
		u.t.Fatalf("got %v, %v; want step %s at version %d, waiting for %v", got, err, step, at, waitingFor)
	}
}

func (u *upgrading) finish() {
	u.t.Helper()
	if _, err := u.driver.FinishUpgrade(u.t.Context(), 0); err != nil {
		u.t.Fatal(err)
	}
}

func TestUpgradeWaitsForEveryNode(t *testing.T) {
	u := newUpgrading(t)
	u.expect("none", 1)
	u.install(1, 3)
	u.expect("binaries", 1, 2)
	if _, err := u.driver.FinishUpgrade(t.Context(), 0); !errors.Is(err, ErrOlderBinary) {
		t.Fatalf("finish with an old binary: %v", err)
	}
	u.install(2)
	if _, err := u.driver.FinishUpgrade(t.Context(), version.Newest+1); !errors.Is(err, ErrOlderBinary) {
		t.Fatalf("finish with a version that nobody knows: %v", err)
	}
	u.rounds(1, 2, 3)
	u.expect("ready", 1) // the version never rises by itself
	u.finish()
	u.rounds(1, 2)
	u.expect("formats", 1, 3)
	u.report(3)
	u.rounds(1, 2)
	u.expect("formats", 1, 3) // node 3 has not yet reported that it has raised its format
	u.report(3)
	u.rounds(1, 2)
	u.expect("adoption", version.Newest, 3)
	u.rounds(3)
	u.expect("none", version.Newest)
	u.finish()
	u.expect("none", version.Newest)
}

func TestUpgradeContinuesAfterEachFailure(t *testing.T) {
	for at := range 8 {
		for _, failure := range []string{"failover", "failed save"} {
			u := newUpgrading(t)
			u.install(1, 2, 3)
			u.finish()
			for round := range 9 {
				if round == at && failure == "failover" {
					u.failOver()
				} else if round == at {
					u.state.set(errors.New("no quorum"), nil)
				}
				u.report(1, 2, 3)
				_ = u.driver.Flush(t.Context()) // the next round saves again
				u.state.set(nil, nil)
			}
			u.failOver()
			u.expect("none", version.Newest)
			if got, _ := u.driver.UpgradeStatus(); got.Since == 0 {
				t.Errorf("%s in round %d: no timestamp", failure, at)
			}
		}
	}
}

func TestOlderBinaryCannotJoinOnceFinishHasBegun(t *testing.T) {
	u := newUpgrading(t)
	u.install(1, 2, 3)
	u.state.set(errors.New("no answer"), nil) // the save may still take effect
	if _, err := u.driver.FinishUpgrade(t.Context(), 0); err == nil {
		t.Fatal("finish succeeded without a save")
	}
	u.state.set(nil, nil)
	for range 2 {
		_, err := u.driver.Join(t.Context(), &internalpb.JoinRequest{Node: address(4)})
		if err == nil || !strings.Contains(err.Error(), "knows only version 1") {
			t.Fatalf("an old binary joins: %v", err)
		}
		u.rounds()
		u.failOver()
	}
	info := address(4)
	info.NewestVersion = uint32(version.Newest)
	resp, err := u.driver.Join(t.Context(), &internalpb.JoinRequest{Node: info})
	if err != nil || resp.Version.GetTarget() != uint32(version.Newest) {
		t.Fatalf("a new binary joins: %v, %v", resp.GetVersion(), err)
	}
	u.rounds(1, 2, 3)
	u.expect("formats", 1, 4)
	u.clock.add(500) // in steps, so that the driver sees no pause of its own
	for range 20 {
		u.driver.Tick()
		u.clock.add(500)
	}
	u.cluster.heartbeat(1) // reports the ranges, which Remove needs
	if _, err := u.driver.Remove(t.Context(), 4); err != nil {
		t.Fatal(err)
	}
	u.rounds(1, 2, 3)
	u.expect("none", version.Newest)
}

// A node's record may still name the new binary after the node has gone back.
func TestNewDriverHearsAllNodesBeforeFinishing(t *testing.T) {
	u := newUpgrading(t)
	u.install(1, 2, 3)
	u.rounds(1, 2, 3)
	u.failOver()
	u.report(1, 2)
	if _, err := u.driver.FinishUpgrade(t.Context(), 0); rpcerr.RetryOf(err) != rpcerr.Later {
		t.Fatalf("finish before node 3 has reported: %v", err)
	}
	u.saved[3], u.infos[3] = nil, nil // as in a relayed heartbeat of the old binary
	u.report(3)
	if got, _ := u.driver.UpgradeStatus(); got.Step != vipkvpb.UpgradeStep_UPGRADE_STEP_BINARIES {
		t.Fatalf("after node 3 has gone back: %v", got)
	}
}
