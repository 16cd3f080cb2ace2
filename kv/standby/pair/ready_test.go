package pair

import (
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestStatusAndPromotionSayWhenEpochsWouldStay(t *testing.T) {
	for v, want := range map[version.Version]bool{version.Standby: true, version.Branches: false} {
		r := &runner{Service: &Service{cfg: Config{ClusterVersion: version.Fixed(v)}}}
		r.inspected.Store(&inspection{})
		st := &vipkvpb.StandbyStatus{Summary: &vipkvpb.StandbySummary{}, Tenants: []*vipkvpb.PairedTenant{{Role: standby}}}
		problems, err := r.readiness(&internalpb.PeerRecord{}, st, &sighting{}).Problems, r.errLoss([]*record{{}}, nil)
		if slices.Contains(problems, keepsEpochs) != want || strings.Contains(err.Error(), keepsEpochs) != want {
			t.Errorf("at version %d: %q, %v", v, problems, err)
		}
	}
}
