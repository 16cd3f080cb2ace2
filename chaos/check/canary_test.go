package check_test

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/check"
)

func TestCanaries(t *testing.T) {
	a, b := check.CanaryValue("a", "1"), check.CanaryValue("b", "1")
	for value, want := range map[string]string{
		a: "a", b: "b", a + b: "a b", "x " + a + " y": "a",
		"canary:" + a: "a", "canary:a:" + b: "b", // a mark without its token is no canary
		"": "", "canary:": "", "canary:a:": "", "canary:b" + a[len("canary:a"):]: "",
	} {
		if got := strings.Join(check.Canaries(value), " "); got != want {
			t.Errorf("%q: the canaries of %q; want %q", value, got, want)
		}
	}
	if check.CanaryToken("a") == check.CanaryToken("b") {
		t.Error("two tenants have one token")
	}
}
