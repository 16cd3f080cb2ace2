package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

func TestOnlyTheSameRefusalSharesItsEncoding(t *testing.T) {
	var s Server
	shed := rpcerr.Encode(rpcerr.Overloaded("the node is overloaded", time.Second))
	first := s.failureOf(shed)
	if quota := s.failureOf(rpcerr.Encode(rpcerr.Throttled("over the quota", time.Second))); !strings.Contains(string(quota.body), "over the quota") {
		t.Errorf("another error has the body %s", quota.body)
	}
	if s.failureOf(shed) != first {
		t.Error("the refusal was encoded again")
	}
	longer := s.failureOf(rpcerr.Encode(rpcerr.Overloaded("the node is overloaded", 3*time.Second)))
	if first.retryAfter != "1" || longer.retryAfter != "3" || longer.status != http.StatusTooManyRequests {
		t.Errorf("the refusals are %+v and %+v", first, longer)
	}
}
