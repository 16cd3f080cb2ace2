package compat_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// splitAndMerge splits a tenant's data and merges it again. It returns the id of the range that is gone.
func splitAndMerge(t *testing.T, c *proc.Cluster, admin *client.Admin, tenant string) (absorbed uint64) {
	ctx := t.Context()
	starts, err := c.SplitAndWait(ctx, tenant, []byte("t"))
	must(t, err)
	var left uint64
	must(t, c.WaitRanges(ctx, patience, "find the left-hand range", func(ranges observe.Ranges) string {
		i := slices.IndexFunc(ranges, func(r *vipkvpb.RangeInfo) bool { return bytes.Equal(r.End, starts[0]) })
		if i < 0 {
			return "it has not reported the split"
		}
		left = ranges[i].Id
		return ""
	}))
	must(t, observe.WaitFor(ctx, patience, "merge", func() (string, error) {
		state, err := admin.MergeRange(ctx, left, absorbed)
		if absorbed = state.GetRightRangeId(); !state.GetMerged() {
			return "not merged: " + state.GetNote(), err
		}
		return "", nil
	}))
	return absorbed
}

// shareEntries lets two neighbouring tenants write at the same time to the range that they share. With compare, it
// compares the range's replicas meanwhile. That logs a checkpoint whenever they have applied different entries.
func shareEntries(t *testing.T, admin *client.Admin, left, right filler, compare bool) {
	const rounds, writers, puts = 10, 4, 4
	ctx := t.Context()
	info, err := admin.GetTenant(ctx, left.Name)
	must(t, err)
	for round := range rounds {
		var all errgroup.Group
		var writing atomic.Int32
		writing.Store(2 * writers)
		for prefix, f := range map[string]filler{"shared": left, "also shared": right} {
			first := len(f.Writes)
			f.Writes = append(f.Writes, make([]write, writers*puts)...)
			for w := range writers {
				all.Go(func() error {
					defer writing.Add(-1)
					for i := range puts {
						key, value := fmt.Appendf(nil, "%s/%d", prefix, w), fmt.Append(nil, round, i)
						done, err := f.c.Put(ctx, key, value, client.PutOptions{})
						if err != nil {
							return err
						}
						f.Writes[first+w*puts+i] = write{Key: key, Value: value, Version: done.Version}
					}
					return nil
				})
			}
		}
		for compare && writing.Load() > 0 && err == nil {
			_, err = admin.VerifyRange(ctx, keys.Plain(proto.TenantID(info.Id), []byte("shared")))
		}
		must(t, errors.Join(err, all.Wait()))
	}
}

// checkReplicas requires that the replicas of each range are equal.
func checkReplicas(t *testing.T, admin *client.Admin) {
	for key := []byte(nil); ; {
		v, err := admin.VerifyRange(t.Context(), key)
		must(t, err)
		if v.Result != vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL {
			t.Errorf("the replicas of a range are not equal: %v", v)
		}
		if key = v.End; len(key) == 0 {
			return
		}
	}
}
