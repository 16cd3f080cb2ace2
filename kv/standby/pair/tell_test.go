package pair

import (
	"strings"
	"testing"
)

func TestTheLinkFollowsOnlyAdvertisedAddresses(t *testing.T) {
	for _, c := range []struct{ used, before, now, want string }{
		{"a b", "a b", "b c", "b c"},
		{"balancer", "a b", "b c", "balancer"},
		{"balancer a", "a", "b", "balancer b"},
		{"a", "a b", "a b", "a"},
		{"a", "a", "", "a"},
	} {
		if got := strings.Join(followNodes(strings.Fields(c.used), strings.Fields(c.before), strings.Fields(c.now)), " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
