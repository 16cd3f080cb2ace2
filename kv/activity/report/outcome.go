package report

import (
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// outcome says how an attempt counts. The causes of refusals come first. Their numbers are stored, so a new one gets the next.
type outcome int

const (
	rateQuota outcome = iota
	storageQuota
	overload
	busy
	contention
	diskFull
	standbyBehind

	served
	failed
	ignored

	causes = served // their number
)

func (o outcome) refused() bool { return o < causes }

// cause returns the name of a refusal's cause.
func (o outcome) cause() string {
	return [causes]string{"rate_quota", "storage_quota", "overload", "busy", "contention", "disk_full", "standby_behind"}[o]
}

// patience is how long a call must have taken before a timeout, a cancellation or a redirection counts as a failure.
// Otherwise a caller with short deadlines could produce an outage.
const patience = 500 * time.Millisecond

// outcomeOf judges an attempt. waits is true if its duration is the caller's choice.
func outcomeOf(e *admission.Ended, waits bool) outcome {
	// These say nothing about the tenant's data, and a node may answer them from its caches during an outage.
	if e.Stream || e.Method == vipkvpb.KV_Locate_FullMethodName || e.Method == vipkvpb.KV_Progress_FullMethodName ||
		strings.HasPrefix(e.Method, "/vipkv.v1.Account/") || strings.HasPrefix(e.Method, "/vipkv.v1.CallLog/") {
		return ignored
	}
	if e.Code == codes.OK {
		return served
	}
	interrupted := ignored
	if !waits && e.Elapsed+e.Took >= patience {
		interrupted = failed
	}
	typed, _ := errors.AsType[rpcerr.Error](e.Cause)
	switch err := typed.(type) {
	case *rpcerr.ThrottledError:
		return outcomeOfThrottled(e, err)
	case *rpcerr.QuotaFullError:
		return storageQuota
	case *rpcerr.TailFullError:
		return contention
	case *rpcerr.DiskFullError:
		return diskFull
	case *rpcerr.NotLeaderError, *rpcerr.StaleEpochError, *rpcerr.AmbiguousError:
		return interrupted
	case *rpcerr.NotPrimaryError:
		return ignored
	case *rpcerr.KeyUnavailableError:
		if err.Revoked {
			return ignored
		}
	}
	switch e.Code {
	case codes.FailedPrecondition, codes.OutOfRange, codes.NotFound, codes.AlreadyExists:
		return served
	case codes.Canceled, codes.DeadlineExceeded:
		return interrupted
	case codes.ResourceExhausted:
		return busy
	case codes.Unavailable:
		if waits || typed == nil && e.Request == nil { // a node that stops, or is dedicated to others, sends the caller elsewhere
			return interrupted
		}
		return failed
	case codes.Unknown, codes.Aborted, codes.Internal, codes.DataLoss:
		return failed
	}
	return ignored // the caller's own mistake
}

func outcomeOfThrottled(e *admission.Ended, err *rpcerr.ThrottledError) outcome {
	switch {
	case e.OverQuota && strings.Contains(err.Reason, "storage quota"):
		return storageQuota
	case e.OverQuota:
		return rateQuota
	case err.Overloaded:
		return overload
	case err.StandbyBehind:
		return standbyBehind
	case strings.Contains(err.Reason, "cannot be checked now"): // the system range does not answer
		return failed
	case err.Locked, strings.Contains(err.Reason, "same keys"), strings.Contains(err.Reason, "transaction") && !strings.Contains(err.Reason, "busy"):
		return contention
	}
	return busy
}
