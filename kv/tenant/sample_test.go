package tenant_test

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
)

// The sample has the records of the gate version.Permissions. It is never rewritten. Its role permits reading keys that
// begin with "a", and all its callers expire within an hour after Time.
func TestPermissionsSample(t *testing.T) {
	var sample struct {
		Time                      time.Time
		Pepper                    []byte
		Records                   []tenant.Mutation
		Credential, Token, Viewer string
	}
	check(json.Unmarshal(must(os.ReadFile("testdata/permissions.json")), &sample))
	ctx, kv, now := t.Context(), tenanttest.New(), sample.Time
	check(kv.Commit(ctx, nil, sample.Records))
	auth := must(tenant.NewAuthenticator(tenant.AuthConfig{KV: kv, Pepper: sample.Pepper, Now: func() time.Time { return now }}))
	for _, text := range []string{sample.Credential, sample.Token} {
		if a, b := getCode(ctx, auth, text, "a"), getCode(ctx, auth, text, "b"); a != codes.OK || b != codes.PermissionDenied {
			t.Errorf("%.6s: %v, %v", text, a, b)
		}
	}
	if p, err := auth.Authenticate(ctx, sample.Viewer); err != nil || p.Role().String() != "viewer" {
		t.Errorf("the viewer: %v, %v", p, err)
	}
	now = now.Add(time.Hour)
	for _, text := range []string{sample.Credential, sample.Token, sample.Viewer} {
		if code := getCode(ctx, auth, text, "a"); code != codes.Unauthenticated {
			t.Errorf("%.6s after an hour: %v", text, code)
		}
	}
}
