package cluster

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// range list showed tenants as "\x00\x00\x00\x01".
func TestRangeListShowsTenantsByName(t *testing.T) {
	var out bytes.Buffer
	a := &cli.App{Out: &out}
	talk := append(keys.StreamTail(1, []byte("talk 1")), 1)
	err := printRanges(a, []*vipkvpb.RangeInfo{
		{Id: 1, End: keys.TenantPrefix(1)},
		{Id: 2, Start: keys.TenantPrefix(1), End: keys.Plain(1, []byte("user/m"))},
		{Id: 3, Start: keys.Plain(1, []byte("user/m")), End: talk},
		{Id: 4, Start: talk, End: keys.Plain(2, []byte("user/m"))},
		{Id: 5, Start: keys.Plain(2, []byte("user/m"))},
	}, map[proto.TenantID]string{1: "acme"})
	if err != nil {
		t.Fatal(err)
	}
	gap := regexp.MustCompile(" {2,}")
	for i, want := range []string{"(first)|acme", "acme|acme user/m", "acme user/m|acme stream talk 1",
		"acme stream talk 1|tenant 2 user/m", "tenant 2 user/m|(last)"} {
		columns := gap.Split(strings.Split(out.String(), "\n")[i+1], -1)
		if got := strings.Join(columns[1:3], "|"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
