package pair

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file collects the facts about this cluster that ready.go judges.

const (
	inspectPause = 5 * time.Second
	// One run of tryKeys asks the key services about keyTrialsMax tenants at most, and a success is trusted for keyTrialAge.
	keyTrialsMax = 32
	keyTrialAge  = time.Minute
)

// inspection is what the runner has found in its own cluster. It is never changed once the runner has it.
type inspection struct {
	obstacle    string                              // why the cluster cannot take over any tenant; empty: it can
	external    map[uint32]*internalpb.TenantRecord // the standbys whose keys lie in an external service
	unprotected []string                            // tenants without a standby
	skipped     []string                            // those of them that `add --all` does not add by itself
	addresses   []string
	backsUpAll  bool
	backedUp    map[string]bool // the tenants that backup jobs name
}

func (in *inspection) backsUp(p *record) bool {
	return in != nil && (in.backsUpAll || in.backedUp[p.Name])
}

// inspect updates r.inspected. After a failure, nothing counts as ready.
func (r *runner) inspect(ctx context.Context) error {
	return r.inspecting.do(ctx, func() error {
		view, err1 := r.view(ctx)
		tenants, err2 := r.cfg.Registry.List(ctx)
		backups, err3 := r.cfg.Backups(ctx)
		if err := cmp.Or(err1, err2, err3); err != nil {
			if ctx.Err() != context.Canceled {
				r.inspected.Store(nil)
			}
			return err
		}
		in := &inspection{obstacle: obstacleIn(view), addresses: addressesIn(view),
			external: map[uint32]*internalpb.TenantRecord{}, backedUp: map[string]bool{}}
		for _, t := range tenants {
			switch {
			case !tenant.Pairable(t):
			case t.PairRole == standby && encryption.ServiceOf(t.Keys) != encryption.KeyfileService:
				in.external[t.Id] = t
			case t.PairRole == unpaired:
				if in.unprotected = append(in.unprotected, t.Name); t.Generation == 0 && t.Origin != nil && !r.stemsFromCopy(t) {
					in.skipped = append(in.skipped, t.Name)
				}
			}
		}
		for _, job := range backups.Jobs {
			if job.HoldExpiresMs > backups.NowMs { // otherwise it has stopped running
				in.backsUpAll = in.backsUpAll || len(job.Tenants) == 0
				for _, name := range job.Tenants {
					in.backedUp[name] = true
				}
			}
		}
		r.inspected.Store(in)
		return nil
	})
}

// stemsFromCopy reports whether a tenant is the clone of a standby or of a superseded primary, which needs no standby itself.
func (s *Service) stemsFromCopy(t *internalpb.TenantRecord) bool {
	source := s.cfg.Fences.Pair(proto.TenantID(t.Origin.TenantId))
	return t.Origin.ClusterId == s.cluster && source != nil && !claims(source)
}

func obstacleIn(view *internalpb.ClusterViewResponse) string {
	var full []uint64
	for _, n := range view.Stores {
		if n.LowDisk {
			full = append(full, n.Node.GetNodeId())
		}
	}
	if n := view.Health.GetWithoutQuorum(); n > 0 {
		return fmt.Sprintf("%d ranges of its cluster have no quorum; run `vipkv status` there", n)
	} else if len(full) > 0 && 2*len(full) >= len(view.Stores) {
		return fmt.Sprintf("the disks of its nodes %v are too full for new data; run `vipkv capacity` there", full)
	}
	return ""
}

func addressesIn(view *internalpb.ClusterViewResponse) (addresses []string) {
	for _, n := range view.Stores {
		if address := n.Node.GetPeerAddress(); address != "" && len(addresses) < addressesMax {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// keyTrial is the outcome of an attempt to unwrap a tenant's keys on all nodes. The zero value stands for none.
type keyTrial struct {
	at      time.Time
	failure string
}

// tryKeys updates r.trials for the standbys whose last trial has failed or is older than age, the oldest first.
func (r *runner) tryKeys(ctx context.Context, age time.Duration) error {
	return r.trying.do(ctx, func() error {
		in, trials := r.inspected.Load(), maps.Clone(*r.trials.Load())
		if in == nil {
			return nil
		}
		maps.DeleteFunc(trials, func(t uint32, _ keyTrial) bool { return in.external[t] == nil })
		due := slices.SortedFunc(maps.Keys(in.external), func(a, b uint32) int { return trials[a].at.Compare(trials[b].at) })
		due = slices.DeleteFunc(due, func(t uint32) bool { return trials[t].failure == "" && time.Since(trials[t].at) < age })
		results := make([]keyTrial, min(len(due), keyTrialsMax))
		limited, cancel := context.WithTimeout(ctx, 2*answerTimeout)
		defer cancel()
		err := forEach(due[:len(results)], func(i int, t uint32) error {
			results[i] = keyTrial{time.Now(), textOf(r.checkKeys(limited, in.external[t].Name, in.external[t].Keys))}
			return ctx.Err()
		})
		if err == nil {
			for i, result := range results {
				trials[due[i]] = result
			}
			r.trials.Store(&trials)
		}
		return err
	})
}
