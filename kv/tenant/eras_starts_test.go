package tenant

import (
	"testing"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The standby has received the writes up to 100, and its cluster has finished the upgrade at 200.
func TestAPromotionEndsThePeersStartAtTheLastWrite(t *testing.T) {
	record, cluster := &internalpb.TenantRecord{Eras: Eras{{Starts: starts.List{{Id: 1, After: 50}}}}}, starts.List{{Id: 2, After: 200}}
	addStartsOfRole(record, cluster, &internalpb.PairRecord{Role: standby}, &internalpb.PairRecord{Role: primary, At: 100})
	if got := record.Eras[0].Starts; len(got) != 2 || got[1].Id != 2 || got[1].After != 100 || cluster[0].After != 200 {
		t.Errorf("the tenant has %v, and the cluster %v", got, cluster)
	}
}
