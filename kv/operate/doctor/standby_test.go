package doctor

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestAStandbyThatIsNotReadyIsNamed(t *testing.T) {
	some := &vipkvpb.TenantNames{Names: []string{"bank"}, Count: 3}
	for fault, readiness := range map[string]*vipkvpb.StandbyReadiness{
		"":                             {Ready: true, Unprotected: some},
		"standby: for bank and 2 more": {Unpromotable: some},
		"standby: no backup job":       {Problems: []string{"west has no backup job"}},
	} {
		r := NewReport()
		r.checkStandby(&vipkvpb.StandbySummary{Connected: true, Readiness: readiness})
		want(t, r, fault)
	}
}

func TestTheOldAuthorityOfAPairingIsNoFault(t *testing.T) {
	for fault, replaced := range map[string]bool{"": false, "certificates: still trusted": true} {
		r, a := NewReport(), &answers{key: new(vipkvpb.RootKeyInfo), authority: &vipkvpb.Authority{OldFingerprint: "x", Replaced: replaced}}
		must(t, r.checkKeys(t.Context(), a, Member{}, true))
		want(t, r, fault)
	}
}
