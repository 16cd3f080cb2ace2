package placement

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/settings"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// settingChangesMax is how many changes the record of the settings remembers.
const settingChangesMax = 100

// SetTimeouts changes Config.UnreachableAfter and Config.LostAfter of a driver that may be running.
func (d *Driver) SetTimeouts(unreachableAfter, lostAfter time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cfg.UnreachableAfter, d.cfg.LostAfter = unreachableAfter, lostAfter
}

// unreachableAfter returns how long the store may be silent before it is unreachable. While a changed interval of
// heartbeats is rolled out, the member's may be longer than the one for which cfg was made.
func (m *member) unreachableAfter(cfg *Config) time.Duration {
	started := m.rec.GetNode().GetStartedWith()
	if len(started) == 0 {
		return cfg.UnreachableAfter
	}
	v, _ := settings.Resolve(started) // it may fail to validate, since it lacks the member's lost-after
	return max(cfg.UnreachableAfter, 3*v.HeartbeatInterval)
}

// settingsAfter returns the settings for a node that has the given revision, or nil if there are no newer ones.
func (a *activation) settingsAfter(revision uint64) *internalpb.SettingsRecord {
	if a.settings.Revision <= revision {
		return nil
	}
	return &internalpb.SettingsRecord{Revision: a.settings.Revision, Values: a.settings.Values}
}

// Settings returns the cluster's settings. It fails with NotLeader if the driver is not active.
func (d *Driver) Settings() (*vipkvpb.Settings, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act == nil {
		return nil, notLeader()
	}
	return d.mu.act.describeSettings(), nil
}

func (a *activation) describeSettings() *vipkvpb.Settings {
	out := &vipkvpb.Settings{Revision: a.settings.Revision, History: a.settings.History}
	for _, s := range settings.Table() {
		value, changed := a.settings.Values[s.Name]
		out.Settings = append(out.Settings, &vipkvpb.Setting{Name: s.Name, Help: s.Help, Effect: s.Effect,
			Value: cmp.Or(value, s.Default()), DefaultValue: s.Default(), Changed: changed})
	}
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		id, info := uint64(m.node()), m.rec.GetNode()
		if (m.state == schedule.Live || m.awaited) && m.saved.GetSettingsRevision() < out.Revision {
			out.Behind = append(out.Behind, id)
		}
		inUse := settings.InUse(info.GetStartedWith())
		for _, s := range out.Settings {
			if pin, ok := info.GetPins()[s.Name]; ok {
				s.Pins = append(s.Pins, &vipkvpb.SettingPin{Node: id, Value: pin})
			} else if s.Effect == settings.Restart && inUse[s.Name] != s.Value {
				s.Restart = append(s.Restart, id)
			}
		}
	}
	return out
}

// ChangeSettings makes all changes of the request or none, and returns once they are saved. The nodes get them with
// the answers to their next heartbeats.
//
// It fails with InvalidArgument if a value is bad by itself or on some node, with a *version.ClosedError, and with
// NotLeader. After an error from State, the changes may still take effect.
func (d *Driver) ChangeSettings(ctx context.Context, req *vipkvpb.ChangeSettingsRequest) (*vipkvpb.Settings, error) {
	if err := d.acquireSaveToken(ctx); err != nil {
		return nil, err
	}
	defer d.releaseSaveToken()
	d.mu.Lock()
	a := d.mu.act
	if a == nil {
		d.mu.Unlock()
		return nil, notLeader()
	}
	rec := a.settings
	values, err := a.changedValues(req)
	d.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if !maps.Equal(values, rec.Values) {
		now, err := d.cfg.Timestamp(ctx)
		if err != nil {
			return nil, fmt.Errorf("get the time of a change of settings: %w", err)
		}
		rec = nextRevision(rec, values, now.Physical())
	}
	if err := d.saveSettings(ctx, a, rec); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return a.describeSettings(), nil
}

// changedValues returns the cluster's values after a request, if they suit all members.
func (a *activation) changedValues(req *vipkvpb.ChangeSettingsRequest) (map[string]string, error) {
	values := map[string]string{}
	maps.Copy(values, a.settings.Values)
	gates := version.Fixed(version.Of(a.version.Version))
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(req.GetValues())), req.GetDefaults()) {
		s, err := settings.Find(name)
		if err != nil {
			return nil, rpcerr.Invalid("settings", err.Error())
		}
		if err := gates.Require(s.Gate, "changing the setting "+name); err != nil {
			return nil, err
		}
		text, set := req.GetValues()[name]
		switch {
		case !set:
			delete(values, name)
		case slices.Contains(req.GetDefaults(), name):
			return nil, rpcerr.Invalid("settings", name+" is both set and reset")
		default:
			if values[name], err = s.ForCluster(text); err != nil {
				return nil, rpcerr.Invalid("settings", err.Error())
			}
		}
	}
	if _, err := settings.Resolve(values); err != nil {
		return nil, rpcerr.Invalid("settings", err.Error())
	}
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		info := m.rec.GetNode()
		if _, err := settings.Resolve(values, info.GetPins()); err != nil {
			return nil, rpcerr.Invalid("settings", fmt.Sprintf("with the pins of node %d, %v", m.node(), err))
		}
		if _, err := settings.Resolve(values, settings.InUse(info.GetStartedWith()), info.GetPins()); err != nil {
			return nil, rpcerr.Invalid("settings", fmt.Sprintf("until node %d restarts, %v", m.node(), err))
		}
	}
	return values, nil
}

// nextRevision returns the record that follows old and has the given values.
func nextRevision(old *internalpb.SettingsRecord, values map[string]string, nowMs int64) *internalpb.SettingsRecord {
	revision, history := old.Revision+1, slices.Clone(old.History)
	for _, s := range settings.Table() {
		if before, after := old.Values[s.Name], values[s.Name]; before != after {
			history = append(history, &vipkvpb.SettingChange{
				Revision: revision, TimeMs: nowMs, Name: s.Name, Before: before, After: after})
		}
	}
	return &internalpb.SettingsRecord{
		Revision: revision, Values: values, History: history[max(0, len(history)-settingChangesMax):]}
}

// saveSettings saves rec and adopts it. If rec is the current record, it is saved only after a failed save: that save
// may have taken effect, and the next driver would then bring back values that this one has never shown. The caller
// holds the save token.
func (d *Driver) saveSettings(ctx context.Context, a *activation, rec *internalpb.SettingsRecord) error {
	if rec == a.settings && !a.settingsInDoubt {
		return nil
	}
	err := d.saveRecord(ctx, a, settingsKey, rec)
	if a.settingsInDoubt = err != nil; err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.emitSettings(a.settings.Revision, rec)
	a.settings = rec
	d.cfg.Logger.Info("settings saved", "revision", rec.Revision, "values", rec.Values)
	return nil
}
