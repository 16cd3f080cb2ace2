package report

import (
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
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
	unsent // only the client knows of the call, so it never counts against the availability

	served
	failed
	ignored

	causes = served // their number
)

func (o outcome) refused() bool { return o < causes }

// cause returns the name of a refusal's cause.
func (o outcome) cause() string {
	return [causes]string{"rate_quota", "storage_quota", "overload", "busy", "contention", "disk_full", "standby_behind", "unsent"}[o]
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
	if errors.Is(e.Cause, mvcc.ErrUnavailable) { // however soon the caller was told
		return failed
	}
	if e.Code != codes.OK {
		typed, _ := errors.AsType[rpcerr.Error](e.Cause)
		return outcomeOfError(e, e.Code, typed, waits)
	}
	if len(e.Appends) > 0 {
		return outcomeOfBatch(e)
	}
	return served
}

// outcomeOfBatch judges a BatchAppend. One append that the cluster has failed or refused decides it, as it does for the SDKs.
func outcomeOfBatch(e *admission.Ended) outcome {
	var seen [ignored + 1]bool
	for _, part := range e.Appends {
		o := served
		if part.GetError().GetNotLeader() != nil { // an append gets it only from an unavailable range
			o = failed
		} else if err := rpcerr.FromDetail(part.GetError()); err != nil {
			o = outcomeOfError(e, err.Code(), err, false)
		}
		seen[o] = true
	}
	for _, o := range [...]outcome{failed, diskFull, standbyBehind, overload, busy, served, contention, storageQuota} {
		if seen[o] {
			return o
		}
	}
	return ignored
}

// interrupted judges an attempt that was cut short after the given time.
func interrupted(after time.Duration, waits bool) outcome {
	if waits || after < patience {
		return ignored
	}
	return failed
}

// outcomeOfError judges the error of an attempt, or of a part of it. typed may be nil.
func outcomeOfError(e *admission.Ended, code codes.Code, typed rpcerr.Error, waits bool) outcome {
	// A call may have spent its deadline waiting for its quota, and any caller can claim an Elapsed. So only the time on this
	// node makes a timeout a failure. A redirection takes no time, however long the range has had no leader.
	timedOut, redirected := interrupted(e.Took, waits), interrupted(e.Latency(), waits)
	switch err := typed.(type) {
	case *rpcerr.ThrottledError:
		return outcomeOfThrottled(e, err)
	case *rpcerr.QuotaFullError:
		return storageQuota
	case *rpcerr.TailFullError:
		return contention
	case *rpcerr.DiskFullError:
		return diskFull
	case *rpcerr.NotLeaderError, *rpcerr.StaleEpochError:
		return redirected
	case *rpcerr.AmbiguousError:
		return timedOut
	case *rpcerr.NotPrimaryError:
		return ignored
	case *rpcerr.KeyUnavailableError:
		if err.Revoked {
			return ignored
		}
	}
	switch code {
	case codes.FailedPrecondition, codes.OutOfRange, codes.NotFound, codes.AlreadyExists:
		return served
	case codes.Canceled, codes.DeadlineExceeded:
		return timedOut
	case codes.ResourceExhausted:
		return busy
	case codes.Unavailable:
		if waits || typed == nil && e.Request == nil { // a node that stops, or is dedicated to others, sends the caller elsewhere
			return redirected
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
	case strings.Contains(err.Reason, "not reached in time"): // an append of a batch
		return interrupted(e.Took, false)
	case strings.Contains(err.Reason, "bytes of client ids"), strings.Contains(err.Reason, "earlier appends conflict"):
		return contention
	case err.Locked, strings.Contains(err.Reason, "same keys"), strings.Contains(err.Reason, "transaction") && !strings.Contains(err.Reason, "busy"):
		return contention
	}
	return busy
}
