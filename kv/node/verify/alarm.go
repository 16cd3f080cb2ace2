package verify

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An alarm is a record of the system range, with the Verification that has raised it. It lasts until a check finds all
// voters of the range equal, so a replica's quick replacement does not hide the fault from the operator.
const alarmPrefix = "alarm/range/"

// alarmsShown is how many alarms Problems describes.
const alarmsShown = 10

func alarmKey(id proto.RangeID) string { return fmt.Sprintf("%s%020d", alarmPrefix, id) }

// describe says what an alarm's check has found.
func describe(result *vipkvpb.Verification) string {
	var texts []string
	for _, r := range result.Replicas {
		switch {
		case result.Result == noMajority && len(r.Digest) > 0:
			texts = append(texts, fmt.Sprintf("store %d has %.4x", r.StoreId, r.Digest))
		case result.Result == noMajority, !r.Diverged:
		case r.Error != "":
			texts = append(texts, fmt.Sprintf("the replica on store %d differs from the majority, and %s", r.StoreId, r.Error))
		default:
			texts = append(texts, fmt.Sprintf("the replica on store %d differed from the majority, and was quarantined", r.StoreId))
		}
	}
	if result.Result == noMajority {
		return "its replicas differ, and no majority agrees, so all keep serving: " + strings.Join(texts, ", ")
	}
	return strings.Join(texts, "; ")
}

func (v *Verifier) raiseAlarm(ctx context.Context, result *vipkvpb.Verification) error {
	id, text := proto.RangeID(result.RangeId), describe(result)
	v.cfg.Logger.Error("the replicas of a range differ", "range", result.RangeId, "index", result.Index, "what", text)
	v.cfg.Events.Emit(event.Event{Kind: event.Alarm, Range: id}, "%s", text)
	value, err := gproto.Marshal(result)
	if err == nil {
		err = v.cfg.System.Commit(ctx, nil, []tenant.Mutation{{Key: alarmKey(id), Value: value}})
	}
	if err != nil {
		return plain(fmt.Errorf("range %d: %s; the alarm was not saved: %w", id, text, err))
	}
	return nil
}

// endAlarm deletes the range's alarm, if it has one.
func (v *Verifier) endAlarm(ctx context.Context, id proto.RangeID, reason string) error {
	_, stored, found, err := v.cfg.System.Get(ctx, alarmKey(id))
	if err != nil || !found {
		return err
	}
	err = v.cfg.System.Commit(ctx, []tenant.Condition{{Key: alarmKey(id), Version: stored}},
		[]tenant.Mutation{{Key: alarmKey(id), Delete: true}})
	if err == nil {
		v.cfg.Events.Emit(event.Event{Kind: event.Alarm, Range: id, Severity: event.Info}, "the alarm has ended: %s", reason)
	}
	return err
}

// storedAlarm is an alarm with the time at which it was last raised.
type storedAlarm struct {
	*vipkvpb.Verification
	raisedMs int64
}

func (v *Verifier) alarms(ctx context.Context) ([]storedAlarm, error) {
	if !v.cfg.ClusterVersion.Open(version.Checks) {
		return nil, nil
	}
	items, err := v.cfg.System.Scan(ctx, alarmPrefix)
	if err != nil {
		return nil, fmt.Errorf("read the alarms: %w", err)
	}
	all := make([]storedAlarm, len(items))
	for i, item := range items {
		all[i] = storedAlarm{&vipkvpb.Verification{}, proto.Timestamp(item.Version).Physical()}
		if err := gproto.Unmarshal(item.Value, all[i].Verification); err != nil {
			return nil, fmt.Errorf("read %s: %w", item.Key, err)
		}
	}
	return all, nil
}

// Problems describes the alarms for the cluster's status.
func (v *Verifier) Problems(ctx context.Context) (problems []*vipkvpb.Problem, err error) {
	all, err := v.alarms(ctx)
	for i, a := range all {
		if i == alarmsShown {
			return append(problems, problem.New(problem.MoreAlarms, 0, fmt.Sprintf("alarm: the replicas of %d more ranges have differed: "+
				"see vipkv events --kind alarm", len(all)-i))), nil
		}
		p := problem.New(problem.Alarm, a.RangeId, fmt.Sprintf("alarm: range %d: %s; vipkv range verify %d ends the alarm "+
			"once the replicas are equal", a.RangeId, describe(a.Verification), a.RangeId))
		p.AgeMs = max(0, v.cfg.NowMs()-a.raisedMs)
		problems = append(problems, p)
	}
	return problems, err
}

// countAlarms sets the gauge of alarms on the node that leads the system range. It also ends the alarms of ranges that
// have merged into others, if the range that has their keys now is found equal.
func (v *Verifier) countAlarms(ctx context.Context) {
	if st, ok := v.cfg.Store.Status(proto.SystemRange); !ok || !st.Leads {
		v.metrics.alarms.Set(0)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, upkeepEvery)
	defer cancel()
	v.forgetMerged(ctx)
	all, err := v.alarms(ctx)
	if err != nil {
		return // the gauge keeps its value until the next round
	}
	v.metrics.alarms.Set(float64(len(all)))
	for _, a := range all {
		found, err := v.cfg.Lookup(ctx, a.Start, 1)
		if err != nil || len(found) == 0 || found[0].Desc.RangeId == a.RangeId ||
			bytes.Compare(found[0].Desc.Start, a.Start) > 0 {
			continue
		}
		if now, err := v.askLeader(ctx, a.Start, false); err == nil && now.Result != incomplete {
			_ = v.endAlarm(ctx, proto.RangeID(a.RangeId), // the next round tries again
				fmt.Sprintf("its keys belong to range %d now, which was compared", now.RangeId))
		}
	}
}
