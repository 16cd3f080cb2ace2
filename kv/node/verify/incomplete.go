package verify

import (
	"context"
	"fmt"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A range whose last two checks were incomplete has a record in the system range, with the newer Verification. It is a
// warning in the cluster's status, until a check compares all voters.
const incompletePrefix = "incomplete/range/"

// incompleteRead is how many of these records are read at a time.
const incompleteRead = 10

func incompleteKey(id proto.RangeID) string { return fmt.Sprintf("%s%020d", incompletePrefix, id) }

// noteCompleteness writes or deletes the record of a range after a check.
func (v *Verifier) noteCompleteness(ctx context.Context, result *vipkvpb.Verification) error {
	id := proto.RangeID(result.RangeId)
	again := v.schedule.noteIncomplete(id, result.Result == incomplete, v.cfg.NowMs())
	if !v.cfg.ClusterVersion.Open(version.Lifecycle) || result.Result == incomplete && !again {
		return nil
	}
	change := tenant.Mutation{Key: incompleteKey(id), Delete: !again}
	var err error
	if again {
		change.Value, err = gproto.Marshal(result)
	} else if _, _, found, err := v.cfg.System.Get(ctx, change.Key); err != nil || !found {
		return err
	}
	if err != nil {
		return err
	}
	return v.cfg.System.Commit(ctx, nil, []tenant.Mutation{change})
}

// incompleteChecks returns the first records.
func (v *Verifier) incompleteChecks(ctx context.Context) (all []*vipkvpb.Verification, err error) {
	if !v.cfg.ClusterVersion.Open(version.Lifecycle) {
		return nil, nil
	}
	span := tenant.PrefixSpan(incompletePrefix)
	span.Limit = incompleteRead
	items, err := v.cfg.System.ScanSpan(ctx, span)
	for _, item := range items {
		result := new(vipkvpb.Verification)
		if err := gproto.Unmarshal(item.Value, result); err != nil {
			return nil, fmt.Errorf("read %s: %w", item.Key, err)
		}
		all = append(all, result)
	}
	return all, err
}

// Warnings describes the comparisons that stay incomplete, for the cluster's status.
func (v *Verifier) Warnings(ctx context.Context) (warnings []string, err error) {
	all, err := v.incompleteChecks(ctx)
	for _, result := range all {
		var causes []string
		for _, r := range result.Replicas {
			if r.Voter && len(r.Digest) == 0 {
				causes = append(causes, fmt.Sprintf("store %d: %s", r.StoreId, r.Error))
			}
		}
		warnings = append(warnings, fmt.Sprintf("the replicas of range %d could not all be compared, twice in a row (%s); "+
			"once that is fixed, run vipkv range verify %[1]d", result.RangeId, strings.Join(causes, "; ")))
	}
	if len(all) == incompleteRead {
		warnings = append(warnings, "more comparisons of replicas may be incomplete; vipkv range verify compares all ranges")
	}
	return warnings, err
}

// forgetMerged deletes the records of ranges that have merged into others, which get checks of their own.
func (v *Verifier) forgetMerged(ctx context.Context) {
	all, _ := v.incompleteChecks(ctx) // the next round tries again
	for _, result := range all {
		if found, err := v.cfg.Lookup(ctx, result.Start, 1); err == nil && len(found) > 0 && found[0].Desc.RangeId != result.RangeId {
			_ = v.cfg.System.Commit(ctx, nil, []tenant.Mutation{{Key: incompleteKey(proto.RangeID(result.RangeId)), Delete: true}})
		}
	}
}
