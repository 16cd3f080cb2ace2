package backup

import (
	"context"
	"errors"
	"maps"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// answersAhead is the number of answers, of about 1 MiB, that a full backup reads while it uploads a piece.
const answersAhead = 8

// policyTimeout bounds the wait for the placement policy, without which a backup works too.
const policyTimeout = 2 * time.Second

// fullReader reads the answers of a full backup ahead of their upload.
type fullReader struct {
	answers chan *vipkvpb.ReadBackupResponse // closed after the last one, or after an error
	err     error                            // valid once answers is closed
	cancel  context.CancelFunc
}

// readFull begins to read after a cursor, at the job's rate. The node that answers also compresses and seals the rows, so each
// backup takes another one. The caller must call stop.
func (j *Job) readFull(ctx context.Context, f *full, cursor []byte) *fullReader {
	ctx, cancel := context.WithCancel(ctx)
	r := &fullReader{answers: make(chan *vipkvpb.ReadBackupResponse, answersAhead), cancel: cancel}
	part, onNode := f.part, j.nodeFor(ctx, f.status().Name)
	go func() {
		defer close(r.answers)
		for more := true; more; more = len(cursor) > 0 {
			var resp *vipkvpb.ReadBackupResponse
			resp, r.err = j.read(client.PreferNode(ctx, onNode()),
				&vipkvpb.ReadBackupRequest{Tenant: part.ID, To: uint64(part.To), Cursor: cursor})
			if _, gone := errors.AsType[*rpcerr.BelowSafePointError](r.err); gone || status.Code(r.err) == codes.InvalidArgument {
				r.err = hopelessError{r.err}
			} else if r.err == nil {
				r.err = j.fullRate.Wait(ctx, resp.RowBytes)
			}
			if r.err != nil {
				return
			}
			cursor = resp.Cursor
			r.answers <- resp
		}
		r.err = errors.New("the cluster has ended the backup without the tenant's description")
	}()
	return r
}

// next returns the next answer, and stores its keys.
func (r *fullReader) next(ctx context.Context, w *archive.FullWriter) (*vipkvpb.ReadBackupResponse, error) {
	resp, ok := <-r.answers
	if !ok {
		return nil, r.err
	} else if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return resp, storeKeys(ctx, w.Keys, w.Part, resp)
}

// stop ends the reading, and waits for that.
func (r *fullReader) stop() {
	r.cancel()
	for range r.answers {
	}
}

// nodeFor returns a function that gives the address of the node for a full backup. That node sees the rows in clear, so it must be one
// that the tenant's policy admits. If the policy is unknown, the address is empty, and the backup keeps to the job's endpoints.
func (j *Job) nodeFor(ctx context.Context, tenant string) func() string {
	asking, cancel := context.WithTimeout(ctx, policyTimeout)
	defer cancel()
	placement, err := j.cfg.Admin.TenantPlacement(asking, tenant)
	if err != nil {
		return func() string { return "" }
	}
	turn, require := j.fullsBegun.Add(1), map[string]string{}
	if j.cfg.Region != "" {
		require["region"] = j.cfg.Region
	}
	maps.Copy(require, placement.GetPolicy().GetRequire())
	return func() string { return j.nodes.Pick(ctx, turn, require) }
}
