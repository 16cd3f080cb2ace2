// Package settings is the table of a cluster's settings: their names, defaults and limits, and when a change takes
// effect.
//
// A node uses the last of three values: the default, the cluster's (`vipkv config set`), and its own pin (`vipkv start
// --set`). Package placement keeps the cluster's values, and package kv/node applies them.
//
// To add a setting, add a field to Values, its default to Defaults, a row to Table and a row to docs/reference/settings.md. Give
// the row the gate of its feature. If it is Live, pass the value on in Node.applySettings.
package settings

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Values has a value for each setting.
type Values struct {
	// SplitBytes is the size above which a range splits.
	SplitBytes uint64
	// SnapshotRate bounds the bytes per second of the range snapshots that a node sends, and of those that it receives.
	SnapshotRate uint64
	// CacheBytes is the size of the engine's block cache and the leaders' caches together. 0 selects an eighth of the
	// memory that the process may use, and at least 32 MiB. If several nodes share a machine, set it
	// explicitly, because each node's default assumes that it has all the memory.
	CacheBytes int64
	// DiskReserveBytes is the free disk space below which the store refuses new data. 0: see raftstore.DiskReserve.
	DiskReserveBytes uint64
	// AuditKeep is how long the cluster keeps its copy of the audit record.
	AuditKeep time.Duration
	// BackupHoldBytes bounds the versions that a tenant has written since its last backup, and that only the holds of
	// backup jobs keep. A tenant that is larger than this may have as much again.
	BackupHoldBytes uint64
	// EventsKeep is how long the cluster's events are kept.
	EventsKeep time.Duration
	// VerifyInterval is the time between two comparisons of a range's replicas.
	VerifyInterval time.Duration
	// VerifyRateBytes is how many bytes a second a store reads for comparisons.
	VerifyRateBytes uint64
	// LoadInterval is the time between two reports of a node's load.
	LoadInterval time.Duration
	// LoadCapacity is the load that a node can carry, in small puts per second. 0 derives it from the processors.
	LoadCapacity int
	// LoadBalancePercent is the share of LoadCapacity from which a node's ranges split and move by load. 0: never.
	LoadBalancePercent int
	// LostAfter is how long a store may be silent before its replicas are replaced.
	LostAfter time.Duration
	// HeartbeatInterval is the time between two reports to the placement driver.
	HeartbeatInterval time.Duration
	// TickInterval is the length of a raft tick. An election starts after 10 to 20 ticks without a leader.
	TickInterval time.Duration
	// History is how long past versions stay readable, and so how long deleted data still takes space. It must be the
	// same on all nodes. History also limits how long a write can be retried with its request id. That limit is 2/3 of
	// History, but at most 10 minutes.
	History time.Duration
	// ConsumerHold is how far a consumer may fall behind and keep its place, unless it asks for another time.
	ConsumerHold time.Duration
	// RequestsMax bounds the client requests in progress on a node. More are refused.
	RequestsMax int
	// Merge says whether small ranges merge, and MergeAfter how long they must have been cold (see placement.Merges).
	Merge      Switch
	MergeAfter time.Duration
	// MetricsTenants are the tenants whose latency and errors Prometheus gets by name.
	MetricsTenants Names
	// AdmissionControl says whether busy tenants wait for the sake of others (package txn/fair). Auto means On.
	AdmissionControl Switch
	// Workers is the number of the store's workers. 0 derives it from the CPUs (see raftstore.WorkersFor).
	Workers int
}

// Defaults returns the values that apply where nothing was set.
func Defaults() Values {
	return Values{
		SnapshotRate:      128 << 20,
		SplitBytes:        128 << 20,
		AuditKeep:         400 * 24 * time.Hour,
		BackupHoldBytes:   8 << 30,
		EventsKeep:        30 * 24 * time.Hour,
		VerifyInterval:    24 * time.Hour,
		VerifyRateBytes:   32 << 20,
		LostAfter:         time.Minute,
		HeartbeatInterval: 500 * time.Millisecond,
		TickInterval:      100 * time.Millisecond,
		History:           15 * time.Minute,
		ConsumerHold:      24 * time.Hour,
		MergeAfter:        10 * time.Minute,
		RequestsMax:       4096,

		LoadInterval:       10 * time.Second,
		LoadBalancePercent: 10,
	}
}

// When a change takes effect; see vipkvpb.SettingEffect.
const (
	Live    = vipkvpb.SettingEffect_SETTING_EFFECT_LIVE
	Restart = vipkvpb.SettingEffect_SETTING_EFFECT_RESTART
	Own     = vipkvpb.SettingEffect_SETTING_EFFECT_NODE
)

// Setting is a row of the table.
type Setting struct {
	Name   string
	Effect vipkvpb.SettingEffect
	Gate   version.Version // from which it can be set for the cluster
	Help   string
	value
}

// Table returns all settings, sorted by name. A value's maximum, where it is not 0, binds only the cluster's value. It
// keeps one typing error from stopping all nodes, after which no command could take it back.
func Table() []Setting {
	const day = 24 * time.Hour
	return []Setting{
		{"admission-control", Live, version.Push, "whether busy tenants wait for the sake of others: on, off, or auto (on)",
			toggle(func(v *Values) *Switch { return &v.AdmissionControl })},
		// The minimum keeps an administrator from erasing the record of recent acts.
		{"audit-keep", Live, version.Audit, "how long the cluster keeps its audit records",
			duration(func(v *Values) *time.Duration { return &v.AuditKeep }, 30*day, 3660*day)},
		{"backup-hold-bytes", Live, version.Lifecycle, "overwritten and deleted data of one tenant that backup jobs may hold",
			size(func(v *Values) *uint64 { return &v.BackupHoldBytes }, 1<<20, 0)},
		{"cache-bytes", Own, version.Settings, "size of the caches of blocks, keys and streams",
			size(func(v *Values) *int64 { return &v.CacheBytes }, 1<<20, 0)},
		{"consumer-hold", Live, version.Lifecycle, "how far a consumer may fall behind and keep its place, by default",
			duration(func(v *Values) *time.Duration { return &v.ConsumerHold }, time.Second, 7*day)},
		{"disk-reserve-bytes", Live, version.Settings, "free disk space below which a node takes no new data",
			size(func(v *Values) *uint64 { return &v.DiskReserveBytes }, 1, 0)},
		{"events-keep", Live, version.Checks, "how long the cluster's events are kept",
			duration(func(v *Values) *time.Duration { return &v.EventsKeep }, time.Minute, 365*day)},
		{"heartbeat-interval", Restart, version.Settings, "how often a node reports to the placement driver",
			duration(func(v *Values) *time.Duration { return &v.HeartbeatInterval }, 50*time.Millisecond, 30*time.Second)},
		{"history", Restart, version.Settings, "how long past versions stay readable; must be the same on all nodes",
			duration(func(v *Values) *time.Duration { return &v.History }, time.Second, 365*day)},
		{"load-balance-percent", Live, version.Settings, "share of load-capacity from which a node sheds load; 0: never",
			count(func(v *Values) *int { return &v.LoadBalancePercent }, 0, 100)},
		{"load-capacity", Live, version.Settings, "load that a node can carry, in small puts per second",
			count(func(v *Values) *int { return &v.LoadCapacity }, 10, 0)},
		{"load-interval", Live, version.Settings, "how often a node reports its load",
			duration(func(v *Values) *time.Duration { return &v.LoadInterval }, time.Second, time.Hour)},
		{"lost-after", Live, version.Settings, "silence after which a store's replicas are replaced",
			duration(func(v *Values) *time.Duration { return &v.LostAfter }, time.Second, 0)},
		{"merge", Live, version.Merges, "whether small, cold ranges merge: on, off, or auto (off in an upgraded cluster)",
			toggle(func(v *Values) *Switch { return &v.Merge })},
		{"merge-after", Live, version.Merges, "how long two neighbours must have been cold before they merge",
			duration(func(v *Values) *time.Duration { return &v.MergeAfter }, time.Second, 365*day)},
		{"metrics-tenants", Live, version.Guarantees, "tenants whose latency and errors Prometheus gets by name, such as acme,globex",
			value{names: func(v *Values) *Names { return &v.MetricsTenants }}},
		// One tenant may use only half of the requests, which must be at least 1.
		{"requests-max", Live, version.Settings, "client requests that a node works on at a time",
			count(func(v *Values) *int { return &v.RequestsMax }, 2, 0)},
		{"snapshot-rate", Live, version.Placement, "bytes per second at which a node sends, and receives, copies of ranges",
			size(func(v *Values) *uint64 { return &v.SnapshotRate }, 4<<20, 1<<40)},
		{"split-bytes", Live, version.Settings, "size above which a range splits",
			size(func(v *Values) *uint64 { return &v.SplitBytes }, 64<<10, 0)},
		{"tick-interval", Restart, version.Settings, "raft's tick; an election starts after 10 to 20 ticks without a leader",
			duration(func(v *Values) *time.Duration { return &v.TickInterval }, 10*time.Millisecond, 2*time.Second)},
		{"verify-interval", Live, version.Checks, "time between two comparisons of a range's replicas",
			duration(func(v *Values) *time.Duration { return &v.VerifyInterval }, time.Second, 365*day)},
		{"verify-rate-bytes", Live, version.Checks, "bytes a second that a node reads to compare replicas",
			size(func(v *Values) *uint64 { return &v.VerifyRateBytes }, 1<<20, 0)},
		{"workers", Own, version.Settings, "number of workers among which a node divides its replicas",
			oneOf(func(v *Values) *int { return &v.Workers }, 1, 2, 4, 8)},
	}
}

// Validate checks the rules that concern more than one setting.
func (v Values) Validate() error {
	if v.LostAfter/2 < v.HeartbeatInterval {
		return fmt.Errorf("heartbeat-interval is %v and lost-after is %v: "+
			"lost-after must be at least two heartbeat-intervals", v.HeartbeatInterval, v.LostAfter)
	}
	return nil
}
