package admin

import (
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func TestALoadWaitsOnlyForASplitInsideItsRange(t *testing.T) {
	d := &internalpb.Descriptor{Start: []byte("c"), End: []byte("e")}
	for border, want := range map[string]bool{"": false, "a": false, "c": false, "d": true, "e": false, "f": false} {
		if got := crosses(d, []byte(border)); got != want {
			t.Errorf("[c, e) crosses %q: %v", border, got)
		}
	}
}
