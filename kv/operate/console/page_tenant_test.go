package console

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestOnlyACredentialThatNeedsReplacementIsMarked(t *testing.T) {
	for _, needs := range []bool{false, true} {
		c := credentialExpiryCell(&vipkvpb.Credential{ExpiresMs: 1000, NeedsReplacement: needs})
		if c.Value == nil || *c.Value != 1000 || (c.Tone == warn) != needs || (c.Sub != "") != needs {
			t.Errorf("needs replacement: %v, but the cell is %+v", needs, c)
		}
	}
}
