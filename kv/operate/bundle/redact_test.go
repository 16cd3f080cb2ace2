package bundle

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The hash of a slow call's key derives from the keyfile, whose holder could test a guess with it.
func TestSlowCallsDoNotKeepTheClustersHash(t *testing.T) {
	const clusters = "2a5e1f77eff2"
	hash := func(secret string) any {
		return redactor{[]byte(secret)}.message((&vipkvpb.TimedCall{KeyHash: clusters}).ProtoReflect())["key_hash"]
	}
	if a, again, b := hash("a"), hash("a"), hash("b"); a == clusters || a != again || a == b {
		t.Errorf("one bundle has %v and %v, and another %v", a, again, b)
	}
}
