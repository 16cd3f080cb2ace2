package tenants

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestProgressOfADeletionIsPrinted(t *testing.T) {
	for asJSON, want := range map[bool]string{
		false: "its keys are destroyed; 3.0 MiB deleted, ranges that may still hold data: 2",
		true:  `"deletion":{"bytes_deleted":3145728,"keys_destroyed":true,"ranges_left":2}`,
	} {
		var out strings.Builder
		a := &cli.App{Out: &out}
		a.JSON = asJSON
		err := printTenant(a, &vipkvpb.Tenant{Deletion: &vipkvpb.Deletion{KeysDestroyed: true, BytesDeleted: 3 << 20, RangesLeft: 2}})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s, %v", &out, err)
		}
	}
}
