package tenant

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The standby has received the writes up to 100, and its cluster has finished the upgrade at 200.
func TestAPromotionEndsThePeersStartAtTheLastWrite(t *testing.T) {
	record, cluster := &internalpb.TenantRecord{Eras: Eras{{Starts: starts.List{{Id: 1, After: 50}}}}}, starts.List{{Id: 2, After: 200}}
	addStartsOfRole(record, cluster, &internalpb.PairRecord{Role: standby}, &internalpb.PairRecord{Role: primary, At: 100})
	if got := record.Eras[0].Starts; len(got) != 2 || got[1].Id != 2 || got[1].After != 100 || cluster[0].After != 200 {
		t.Errorf("the tenant has %v, and the cluster %v", got, cluster)
	}
}

// The peer has yielded at 100, and this cluster, whose time is ahead, opens the tenant at 300.
func TestASwitchLeavesTheTimeBeforeTheOpeningToNeitherSite(t *testing.T) {
	record := &internalpb.TenantRecord{Eras: Eras{{Starts: starts.List{{Id: 1, After: 50}}}}}
	cluster := starts.List{{Id: 2, After: 10}, {Id: 3, After: 200}}
	addStartsOfRole(record, cluster, &internalpb.PairRecord{Role: standby, Step: internalpb.PairRecord_OPENING},
		&internalpb.PairRecord{Role: primary, At: 100, Since: 300})
	addStarts(record, cluster, 0) // as for each later copy of the record
	want := starts.List{{Id: 1, After: 50}, {Id: starts.Forgotten, After: 100}, {Id: 3, After: 300}}
	if got := record.Eras[0].Starts; !slices.EqualFunc(got, want, func(a, b *vipkvpb.ClusterStart) bool { return a.Id == b.Id && a.After == b.After }) {
		t.Errorf("the tenant has %v, want %v", got, want)
	}
}
