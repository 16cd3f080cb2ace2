package source_test

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/backup/source"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Before the upgrade, streams kept no past, so such a read would lack the records that were edited or truncated since.
func TestMomentsBeforeTheUpgradeAreRefused(t *testing.T) {
	known := false
	s := source.New(source.Config{ClusterVersion: version.Fixed(version.Newest),
		InUseSince: func(version.Version) (proto.Timestamp, bool) { return 100, known }})
	if _, err := s.ReadBackup(t.Context(), &vipkvpb.ReadBackupRequest{To: 200}); !errors.As(err, new(*rpcerr.ThrottledError)) {
		t.Errorf("during the upgrade: %v", err)
	}
	known = true
	for _, req := range []*vipkvpb.ReadBackupRequest{{To: 99}, {From: 99, To: 200}} {
		_, err := s.ReadBackup(t.Context(), req)
		if old, ok := errors.AsType[*rpcerr.BelowSafePointError](err); !ok || old.At != 99 || old.SafePoint != 100 {
			t.Errorf("%v: %v", req, err)
		}
	}
}
