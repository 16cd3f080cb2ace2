package load

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	patienceMax = 30 * time.Minute
	retryPause  = 5 * time.Second // the client backs off within each call
)

// Patiently repeats an idempotent call while the cluster is unavailable, for a tenth of the time that the work has taken since
// it began. So a short outage does not end a load of many hours, and a short load fails promptly. The patience begins at the
// first failure, and lasts at least as long as that call has. So a call that has waited for a frozen node is always repeated.
func Patiently[T any](ctx context.Context, began time.Time, call func() (T, error)) (T, error) {
	var end time.Time
	for called := time.Now(); ; {
		result, err := call()
		if end.IsZero() {
			end = time.Now().Add(min(max(time.Since(began)/10, time.Since(called)), patienceMax))
		}
		_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
		_, throttled := errors.AsType[*rpcerr.ThrottledError](err)
		code := status.Code(err)
		transient := ambiguous || throttled || code == codes.Unavailable || code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded)
		if !transient || time.Until(end) < retryPause || (wait.Real{}).Sleep(ctx, retryPause) != nil {
			return result, err
		}
	}
}
