package node

import (
	"fmt"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto/settings"
)

// loadSettings puts the cluster's settings, as the store has saved them, into n.cfg, except where the node has pins.
func (n *Node) loadSettings() error {
	saved, err := member.ReadSettings(n.engine)
	if err != nil {
		return err
	}
	v, err := settings.Resolve(saved.Values, n.pins)
	if err != nil {
		return fmt.Errorf("this node's --set %v does not suit the cluster's settings %v: %w", n.pins, saved.Values, err)
	}
	n.cfg.Tunables, n.startedWith = Tunables(v), v.StartedWith()
	return nil
}

// applySettings passes changed settings of the cluster on to the running components. n.cfg keeps the values of the
// node's start.
func (n *Node) applySettings(cluster map[string]string) {
	v, err := settings.Resolve(cluster, settings.InUse(n.startedWith), n.pins)
	if err != nil { // the driver did not know this process yet when it checked the change
		n.log.Error("the cluster's settings do not suit this node's --set, so the earlier ones stay in use", "error", err)
		return
	}
	t := Tunables(v)
	n.member.Driver().SetTimeouts(t.unreachableAfter(placement.DefaultConfig().UnreachableAfter), t.LostAfter)
	n.verifier.SetPace(t.VerifyInterval, t.VerifyRateBytes)
	n.monitor.reports.ExportTenants(t.MetricsTenants.List())
	n.events.SetKeep(t.EventsKeep)
	n.audit.SetKeep(t.AuditKeep)
	n.quotas.backupHoldBytes.Store(t.BackupHoldBytes)
	n.member.SetLoadConfig(t.loadConfig(&n.cfg))
	n.member.Driver().SetMerges(t.merges())
	n.store.SetSplitBytes(t.SplitBytes)
	n.store.SetSnapshotRate(t.SnapshotRate)
	n.store.SetDiskReserve(t.DiskReserveBytes)
	n.watches.Consumers.SetDefaultHold(t.ConsumerHold)
	n.admission.SetRequestsMax(t.RequestsMax)
	n.setAdmissionControl(&t)
	n.log.Info("the cluster's settings changed", "values", cluster, "pins", n.pins)
}

func (n *Node) setAdmissionControl(t *Tunables) {
	n.member.Scheduler().SetEnabled(t.AdmissionControl != settings.Off)
}

// merges returns the settings by which the placement driver merges ranges.
func (t *Tunables) merges() placement.Merges {
	return placement.Merges{Switch: t.Merge, After: t.MergeAfter, SplitBytes: t.SplitBytes}
}
