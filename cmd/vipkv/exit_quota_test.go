package main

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
	}{{full, false, exitConflict}, {full, true, exitQuotaFull}, {failed, true, exitConflict}} {
		if code, _ := explain(keyError([]byte("k"), writeError(c.err, c.conditional))); code != c.want {
			t.Errorf("%+v: exit code %d", c, code)
		}
	}
}
