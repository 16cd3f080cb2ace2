package tenants

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/authz"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func FuzzParseGrants(f *testing.F) {
	f.Add("read,all:a:b,c")
	f.Fuzz(func(t *testing.T, value string) {
		grants, err := parseGrants("--allow", []string{value}, cli.Codec{})
		if err != nil {
			return
		}
		_, prefix, _ := strings.Cut(value, ":")
		if len(grants) == 0 || string(grants[0].Prefix) != prefix {
			t.Fatalf("%v", grants)
		}
		if _, err := authz.Compile(&vipkvpb.Role{Allow: grants[:1]}); err != nil && len(prefix) <= authz.PrefixBytesMax {
			t.Fatal(err)
		}
	})
}
