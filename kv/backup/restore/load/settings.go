package load

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	placementPoll = 200 * time.Millisecond
	// placementPatience is how long a policy may lack nodes, which may just be joining.
	placementPatience = 2 * time.Second
	// placementWaitMax bounds the wait for the move of the new tenant's range, which is empty.
	placementWaitMax = 2 * time.Minute
)

// Settings are what a tenant has besides its data. The zero value leaves the defaults of a new tenant.
type Settings struct {
	Roles  []*vipkvpb.Role
	Quota  *vipkvpb.Quota
	Policy *vipkvpb.PlacementPolicy
	KeepMs int64 // the default retention of streams
	// HistoryMs is how long old versions are kept, if that is longer than in the cluster's setting.
	HistoryMs int64
	// Access is FinishRestoreRequest.access. With it, the tenant ends suspended, and has its former credentials.
	Access []byte
}

func (s Settings) apply(ctx context.Context, admin *client.Admin, name string) error {
	for _, role := range s.Roles {
		if err := admin.SetRole(ctx, name, role); err != nil {
			return err
		}
	}
	if len(s.Access) > 0 {
		if err := s.deleteOtherRoles(ctx, admin, name); err != nil {
			return err
		}
	}
	if q := s.Quota; q != nil {
		change := client.QuotaChange{UnitsPerSecond: &q.UnitsPerSecond, StorageBytes: &q.StorageBytes, Weight: new(max(1, q.Weight))}
		if _, err := admin.SetQuota(ctx, name, change); err != nil {
			return err
		}
	}
	if err := admin.SetTenantRetention(ctx, name, time.Duration(s.KeepMs)*time.Millisecond); err != nil {
		return err
	}
	if s.HistoryMs != 0 {
		if err := admin.SetTenantHistory(ctx, name, time.Duration(s.HistoryMs)*time.Millisecond); err != nil {
			return err
		}
	}
	if s.Policy == nil {
		return nil
	}
	return place(ctx, admin, name, s.Policy)
}

// deleteOtherRoles deletes the roles that an earlier attempt has taken from an older backup. Kept credentials may name them.
func (s Settings) deleteOtherRoles(ctx context.Context, admin *client.Admin, name string) error {
	present, err := admin.ListRoles(ctx, name)
	if err != nil {
		return err
	}
	for _, role := range present {
		if slices.ContainsFunc(s.Roles, func(r *vipkvpb.Role) bool { return r.Name == role.Name }) {
			continue
		}
		if _, err := admin.DeleteRole(ctx, name, role.Name); err != nil {
			return err
		}
	}
	return nil
}

// place sets a tenant's policy. If that requires labels, place waits until the tenant has no replica on other nodes, so
// that no row ever reaches one.
func place(ctx context.Context, admin *client.Admin, name string, policy *vipkvpb.PlacementPolicy) error {
	p, err := admin.PlaceTenant(ctx, name, policy)
	for began := time.Now(); err == nil && len(policy.Require) > 0 && (p.Ranges == 0 || p.RangesPlaced < p.Ranges); {
		if len(p.Missing) > 0 && time.Since(began) > placementPatience {
			return fmt.Errorf("no row was loaded, because this cluster cannot meet the tenant's placement policy: it %s",
				strings.Join(p.Missing, "; "))
		}
		if time.Since(began) > placementWaitMax {
			return fmt.Errorf("no row was loaded, because the tenant's range is not yet where its policy requires: %s", p.Note)
		}
		if err = (wait.Real{}).Sleep(ctx, placementPoll); err == nil {
			p, err = admin.TenantPlacement(ctx, name)
		}
	}
	return err
}
