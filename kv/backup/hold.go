package backup

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	renewEvery = 4 * time.Second
	// outageMax is how long a run waits for a cluster that does not answer.
	outageMax = time.Minute
)

// KeepHold renews a job's hold until ctx ends, and then returns nil. It fails if the job was released or taken over, or
// if no renewal has succeeded for a minute.
func KeepHold(ctx context.Context, admin *client.Admin, job, owner string) error {
	return keepHold(ctx, admin, func() *vipkvpb.RenewBackupRequest { return &vipkvpb.RenewBackupRequest{Job: job, Owner: owner} })
}

func keepHold(ctx context.Context, admin *client.Admin, renewal func() *vipkvpb.RenewBackupRequest) error {
	for renewed := time.Now(); (wait.Real{}).Sleep(ctx, renewEvery) == nil; {
		err := admin.RenewBackup(ctx, renewal())
		if err == nil {
			renewed = time.Now()
		} else if ctx.Err() == nil && (status.Code(err) == codes.FailedPrecondition || time.Since(renewed) > outageMax) {
			return fmt.Errorf("keep the hold: %w", err)
		}
	}
	return nil
}
