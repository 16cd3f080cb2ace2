package bubbletest

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CloseAtEnd closes a cluster when its test ends.
func CloseAtEnd(t *testing.T, c *bubble.Cluster) {
	t.Cleanup(func() {
		must(t, c.Close())
		time.Sleep(time.Minute) // as in Run
	})
}

// Until waits until describe returns a text that contains want. site names the cluster in a failure.
func Until(t *testing.T, site, want string, describe func() string) {
	t.Helper()
	var got string
	if !observe.Poll(t.Context(), 3*time.Minute, func() bool { got = describe(); return strings.Contains(got, want) }) {
		t.Fatalf("%s: got %q, want %q", site, got, want)
	}
}

// AwaitPaired waits until a tenant's "ROLE STATE: PROBLEM", or "ROLE STATE;" if it has no problem, contains a text.
func AwaitPaired(t *testing.T, site sites.Site, tenant, want string) (found *vipkvpb.PairedTenant) {
	t.Helper()
	Until(t, site.Name, want, func() string {
		st, err := site.Admin.StandbyStatus(t.Context(), tenant)
		if err != nil {
			return err.Error()
		} else if len(st.Tenants) == 0 {
			return "unpaired"
		}
		found = st.Tenants[0]
		text := proto.Word(found.Role) + " " + proto.Word(found.State)
		if found.Problem == "" {
			return text + ";"
		}
		return text + ": " + found.Problem
	})
	return found
}
