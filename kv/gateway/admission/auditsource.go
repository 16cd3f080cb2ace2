package admission

import (
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// noteSource makes the tenant whose data a request reads the subject of its record.
func noteSource(a *act.Act, request gproto.Message) {
	switch m := request.(type) {
	case *vipkvpb.ReadBackupRequest:
		a.Tenant, a.TenantID = "", proto.TenantID(m.Tenant)
	case *vipkvpb.BeginBackupRequest:
		if len(m.Tenants) == 1 {
			a.Tenant = detail(m.Tenants[0])
		} else if len(m.Tenants) > 1 { // each of them gets records of ReadBackup
			a.Details["tenants"] = detail(strings.Join(m.Tenants[:min(len(m.Tenants), detailBytesMax)], ","))
		}
	case *vipkvpb.OpenFrameRequest: // a frame opens only in its own domain, so the caller cannot name another
		if keys := new(internalpb.TenantKeys); len(m.Keys) <= keysBytesMax && gproto.Unmarshal(m.Keys, keys) == nil {
			a.Tenant = act.Domain(keys.DomainId)
		}
	}
}

// keysBytesMax is the size of wrapped keys above which OpenFrame refuses them.
const keysBytesMax = 256 << 10
