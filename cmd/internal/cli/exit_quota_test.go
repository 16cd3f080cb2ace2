package cli

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestFullQuotaIsNoFailedCondition(t *testing.T) {
	full := fmt.Errorf("put: %w", rpcerr.Decode(rpcerr.Encode(&rpcerr.QuotaFullError{QuotaFull: &vipkvpb.QuotaFull{}})))
	failed := &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{}}
	for _, c := range []struct {
		err         error
		conditional bool
		want        int
	}{{full, false, ExitConflict}, {full, true, ExitQuotaFull}, {failed, true, ExitConflict}} {
		if code, _ := Explain(KeyError([]byte("k"), WriteError(c.err, c.conditional))); code != c.want {
			t.Errorf("%+v: exit code %d", c, code)
		}
	}
}

func TestTheExitCodesOfTheReleaseStay(t *testing.T) {
	for code, name := range []string{"ok", "error", "usage", "not-found", "conflict", "denied", "unavailable",
		"ambiguous", "directory-refused", "corrupt", "disk-full", "verdict", "problems"} {
		if got := ExitCodes()[code].Name; got != name {
			t.Errorf("exit code %d was %s, and is %s", code, name, got)
		}
	}
}
