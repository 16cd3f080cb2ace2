package compat_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/lineage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const sampleAncestor = "0123456789abcdef0123456789abcdef"

// addAncestor begins a restore from the backups of another cluster, which enters that into the lineage, and gives it up.
func addAncestor(t *testing.T, admin *client.Admin) {
	_, err := admin.BeginRestore(t.Context(), &vipkvpb.BeginRestoreRequest{Name: "abandoned",
		Origin: &vipkvpb.TenantOrigin{Kind: lineage.Restore, ClusterId: sampleAncestor, At: 1}})
	must(t, err)
	_, err = admin.DeleteTenant(t.Context(), "abandoned")
	must(t, err)
	checkAncestor(t, admin)
}

func checkAncestor(t *testing.T, admin *client.Admin) {
	must(t, observe.WaitFor(t.Context(), patience, "wait for the cluster's lineage", func() (string, error) {
		s, err := admin.Status(t.Context())
		if !slices.ContainsFunc(s.GetAncestors(), func(a *vipkvpb.ClusterAncestor) bool {
			return a.ClusterId == sampleAncestor && a.Kind == lineage.Restore && a.At == 1
		}) {
			return fmt.Sprint("it is ", s.GetAncestors()), err
		}
		return "", nil
	}))
}
