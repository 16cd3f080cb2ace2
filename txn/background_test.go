package txn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestBackgroundCommandsWaitInProportionToTheirWork(t *testing.T) {
	backup := &internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_KEYS}
	erase, reseal := &internalpb.EraseTenantRequest{}, &internalpb.ResealRequest{}
	for name, test := range map[string]struct {
		request, answer gproto.Message
		timeout         time.Duration
		steps           int // of 32 commands
	}{
		"idle tenants' backups": {backup, &internalpb.RoundResponse{}, time.Second, 1},
		"pages of a backup":     {backup, &internalpb.RoundResponse{Changes: []*vipkvpb.Change{{Value: make([]byte, 512<<10)}}}, time.Second, 64},
		"searches of a backup":  {backup, &internalpb.RoundResponse{ResumeKey: []byte("k")}, time.Second, 32},
		"small values resealed": {reseal, &internalpb.ResealResponse{Resealed: 256}, time.Second, 32},
		"deletions":             {erase, &internalpb.EraseResponse{Bytes: 4 << 20}, time.Second, 32 * backgroundStepsMax},
		"near the deadline":     {erase, &internalpb.EraseResponse{Bytes: 4 << 20}, 450 * time.Millisecond, 32},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &command{Command: &mvcc.Command{Request: mvcc.Request{Tenant: 7, Message: test.request}}}
			meter, steps := new(backgroundMeter), 0
			for range 32 {
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				meter.pay(ctx, wait.Real{}, c.backgroundBytes(&mvcc.Response{Message: test.answer}), func(ctx context.Context) error {
					steps++
					return wait.Real{}.Sleep(ctx, 100*time.Millisecond)
				})
				cancel()
			}
			if steps != test.steps || !c.exempt() {
				t.Errorf("%s: %d steps, want %d; counted as the tenant's: %v", name, steps, test.steps, !c.exempt())
			}
		})
	}
	if watch := (&command{Command: &mvcc.Command{Request: mvcc.Request{Tenant: 7, Message: &internalpb.RoundRequest{}}}}); watch.exempt() {
		t.Error("the round of a watch bypasses its tenant's share")
	}
}

// The last pass of a replacement looks up each redacted record while the tenant is suspended.
func TestSearchForErasuresIsNoBackgroundWork(t *testing.T) {
	lookup := &internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_RECORDS, Streams: true, KeysOnly: true, Limit: 1}
	c := &command{Command: &mvcc.Command{Request: mvcc.Request{Tenant: 7, Message: lookup}}}
	if c.isBackground() || c.exempt() {
		t.Errorf("it is held back: %v; it bypasses its tenant's share: %v", c.isBackground(), c.exempt())
	}
}
