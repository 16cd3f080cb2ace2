// Package rpcerr defines the errors that a calling program can act on. Together they are called the error table. Each
// error has a Go type and a wire form: a gRPC status with a code and a vipkvpb.ErrorDetail. Encode and Decode convert
// between the two forms; TestRoundTrip covers the whole table.
//
// Encode also handles errors that are not in the table. A context error gets the code Canceled or DeadlineExceeded, a
// gRPC status is passed through, and any other error gets the code Internal.
package rpcerr

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Error is any error of the table.
type Error interface {
	error
	// Code returns the error's gRPC status code.
	Code() codes.Code
	// Detail returns the protobuf message that carries the error in a gRPC status.
	Detail() *vipkvpb.ErrorDetail
}

type (
	// NotLeaderError: the node does not lead the range. Nothing was done.
	NotLeaderError struct{ *vipkvpb.NotLeader }
	// StaleEpochError: the range was split or moved. Nothing was done. The error lists the current ranges, if they are
	// known.
	StaleEpochError struct{ *vipkvpb.StaleEpoch }
	// ThrottledError: a queue or limit is full. Nothing was done.
	ThrottledError struct{ *vipkvpb.Throttled }
	// AmbiguousError: it is unknown whether the write takes effect. A retry with the same request id reveals the
	// outcome.
	AmbiguousError struct{ *vipkvpb.Ambiguous }
	// NotNumberError: an Add or SetMax cannot be applied to the key's current value, for example because the value is
	// not a number. Nothing was written.
	NotNumberError struct{ *vipkvpb.NotNumber }
	// DeadlockError: transactions wait for each other's advisory locks. The caller must release its locks.
	DeadlockError struct{ *vipkvpb.Deadlock }
	// ConditionFailedError: a condition did not hold. Nothing was written.
	ConditionFailedError struct{ *vipkvpb.ConditionFailed }
	// TooLargeError: the request exceeds a limit. Nothing was done.
	TooLargeError struct{ *vipkvpb.TooLarge }
	// IntegrityError: a stored value failed its cryptographic integrity check. This error is never retried or hidden.
	IntegrityError struct{ *vipkvpb.Integrity }
	// StreamConflictError: the stream does not match the append's conditions. Nothing was written.
	StreamConflictError struct{ *vipkvpb.StreamConflict }
	// RequestOutsideWindowError: an id is too old or too far in the future. The id is the request id or, if ClientId is
	// set, a client id: the id that an application attaches to a stream record to prevent duplicates. The error
	// includes the cluster's time. This attempt was not executed.
	RequestOutsideWindowError struct{ *vipkvpb.RequestOutsideWindow }
	// RequestReusedError: the request id was already used for a different request.
	RequestReusedError struct{ *vipkvpb.RequestReused }
	// KeyUnavailableError: the tenant's encryption key is unavailable. If Revoked is set, a retry does not help.
	KeyUnavailableError struct{ *vipkvpb.KeyUnavailable }
	// BelowFloorError: the requested records of a stream were truncated. The floor is the first sequence number that can
	// still be read.
	BelowFloorError struct{ *vipkvpb.BelowFloor }
	// BelowSafePointError: versions that the read needs may have been removed. The safe point is the oldest timestamp
	// at which reads are allowed. Read at a newer timestamp.
	BelowSafePointError struct{ *vipkvpb.BelowSafePoint }
	// GapError: changes after the token of a watch are no longer stored. Start again from the initial state.
	GapError struct{ *vipkvpb.Gap }
	// TailFullError: a stream detects duplicates by keeping the ids of its recent records in its tail (the idempotency
	// window), and the tail is full. Nothing was written.
	TailFullError struct{ *vipkvpb.TailFull }
	// TenantStateError: the tenant is not active; for example, it is suspended or being deleted.
	TenantStateError struct{ *vipkvpb.TenantState }
	// NotPrimaryError: the other cluster of a pair serves the tenant. Within a cluster the error is final. A client
	// retries at the other one, with the same request id.
	NotPrimaryError struct{ *vipkvpb.NotPrimary }
	// DiskFullError: too few replicas of the range have disk space for new data. Nothing was written. Reads and
	// deletions still work.
	DiskFullError struct{ *vipkvpb.DiskFull }
	// QuotaFullError: the tenant has reached its storage quota. Nothing was written. Reads and deletions still work.
	QuotaFullError struct{ *vipkvpb.QuotaFull }
	// NotMemberError: the user is not a member of the conversation, or there is no such conversation. Nothing was
	// written.
	NotMemberError struct{ *vipkvpb.NotMember }
	// ReadOnlyError: the member may not send or replace records. Nothing was written.
	ReadOnlyError struct{ *vipkvpb.ReadOnly }
	// NotSenderError: the record is not one that the user has sent. Nothing was written.
	NotSenderError struct{ *vipkvpb.NotSender }
	// InvalidArgumentError: the request is malformed.
	InvalidArgumentError struct{ *vipkvpb.InvalidArgument }
)

func (e *NotLeaderError) Error() string {
	if e.LeaderEndpoint == "" {
		return fmt.Sprintf("range %d: no known leader", e.RangeId)
	}
	return fmt.Sprintf("range %d: led by %s", e.RangeId, e.LeaderEndpoint)
}

func (e *StaleEpochError) Error() string {
	return "the range was split or moved; look it up again"
}

func (e *ThrottledError) Error() string {
	return fmt.Sprintf("%s; try again in %d ms", e.Reason, e.RetryAfterMs)
}

func (e *AmbiguousError) Error() string {
	return "the outcome is not known: " + e.Reason +
		"; retry the request with the same request id to learn the outcome"
}

func (e *NotNumberError) Error() string { return e.Reason }

func (e *DeadlockError) Error() string {
	text := "deadlock: this transaction"
	for i, w := range e.Cycle {
		if i > 0 {
			text += fmt.Sprintf(" transaction %x, which", w.GetOwner())
		}
		text += fmt.Sprintf(" waits for %.32q, locked by", w.GetKey())
	}
	return text + " this transaction; release its locks and start again"
}

func (e *ConditionFailedError) Error() string {
	if e.ActualVersion == 0 {
		return fmt.Sprintf("condition %d failed: the key does not exist", e.Index)
	}
	return fmt.Sprintf("condition %d failed: the key is at version %d", e.Index, e.ActualVersion)
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%s is too large: %d, the limit is %d", e.What, e.Size, e.Limit)
}

func (e *IntegrityError) Error() string {
	return "a stored value failed authentication: " + e.Reason
}

func (e *StreamConflictError) Error() string {
	if len(e.Epoch) == 0 { // the error carries no stream state, so LastSeq is meaningless
		return "stream conflict: " + e.Reason
	}
	return fmt.Sprintf("stream conflict: %s (last sequence number %d)", e.Reason, e.LastSeq)
}

func (e *RequestOutsideWindowError) Error() string {
	age, side, limit := e.NowMs-e.IssuedMs, "before", e.AgeMaxMs
	if age < 0 {
		age, side, limit = -age, "after", e.AheadMaxMs
	}
	now := time.UnixMilli(e.NowMs).UTC().Format(time.RFC3339)
	issued := fmt.Sprintf("issued %d s %s the cluster's time, %s", age/1000, side, now)
	details := fmt.Sprintf("%s; the limit is %d s", issued, limit/1000)
	switch {
	case !e.ClientId && e.IssuedMs <= e.NowMs && e.AgeMaxMs == 0: // superseded, not too old
		return "not executed: a request with a newer id came first; send it again with a new id"
	case !e.ClientId:
		return "not executed: the request id was " + details
	case e.IssuedMs > e.NowMs: // this case and the final return are about client ids
		return "not appended: a client id was " + details +
			": send the time at which the id was made, from a correct clock"
	}
	return "not appended: a client id was " + details +
		": look for the id in the stream, and append the record without the time if it is not there"
}

func (e *RequestReusedError) Error() string {
	return "the request id was used before by another request"
}

func (e *KeyUnavailableError) Error() string {
	return "the tenant's key is not available: " + e.Reason
}

func (e *BelowFloorError) Error() string {
	return fmt.Sprintf("the records were truncated; the first that can be read is %d", e.FloorSeq)
}

func (e *BelowSafePointError) Error() string {
	return fmt.Sprintf("timestamp %d lies too far in the past; the keys can be read from %d on",
		e.At, e.SafePoint)
}

func (e *GapError) Error() string { return "the watch cannot continue without a gap: " + e.Reason }

func (e *TailFullError) Error() string {
	return fmt.Sprintf("the stream's idempotency window is full (%d of %d bytes); try again in %d ms",
		e.Bytes, e.Limit, e.RetryAfterMs)
}

func (e *TenantStateError) Error() string {
	if e.Phase == vipkvpb.TenantPhase_TENANT_PHASE_DELETING {
		return "the tenant is being deleted"
	}
	if e.Replacing {
		return "the tenant is suspended while it is being replaced"
	}
	return "the tenant is " + proto.Word(e.Phase)
}

func (e *NotPrimaryError) Error() string {
	return "this cluster is not the tenant's primary: use the endpoints of both clusters, or see `vipkv standby status`"
}

// NotPrimary returns a *NotPrimaryError. generation is 0 if it is unknown.
func NotPrimary(generation uint64) error {
	return &NotPrimaryError{&vipkvpb.NotPrimary{Generation: generation}}
}

func (e *DiskFullError) Error() string {
	switch needed, free := input.RoughSize(e.NeededBytes), input.RoughSize(e.FreeBytes); {
	case e.NeededBytes > 0 && len(e.StoreIds) > 0:
		return fmt.Sprintf("no disk space for more loaded rows: the next ones need %s, and stores %v have %s free for them; "+
			"the rest is kept for the tenants that serve", needed, e.StoreIds, free)
	case e.NeededBytes > 0:
		return fmt.Sprintf("no disk space for the new tenant: each replica needs at least %s, and %s are free for it; "+
			"the rest is kept for the tenants that serve", needed, free)
	}
	return fmt.Sprintf("no disk space for new data: the disks of stores %v are nearly full; "+
		"reads and deletions still work", e.StoreIds)
}

func (e *QuotaFullError) Error() string {
	return fmt.Sprintf("the tenant stores %s, and its storage quota is %s: delete data, or have the quota raised with "+
		"`vipkv tenant quota set`; deleted data stops counting when its history has expired",
		input.RoughSize(e.StoredBytes), input.FormatSize(e.LimitBytes))
}

// GRPCStatus lets status.Code find FailedPrecondition in the error, as it does for a node that sends no detail.
func (e *QuotaFullError) GRPCStatus() *status.Status { return status.Convert(Encode(e)) }

func (e *NotMemberError) Error() string { return "the user is not a member of the conversation" }

func (e *ReadOnlyError) Error() string { return "the user may only read the conversation" }

func (e *NotSenderError) Error() string {
	return "the user has not sent this record, and may not change it"
}

func (e *InvalidArgumentError) Error() string { return e.Field + ": " + e.Reason }

// Throttled makes a ThrottledError that asks the caller to pause for retryAfter.
func Throttled(reason string, retryAfter time.Duration) error {
	ms := retryAfter.Milliseconds()
	return &ThrottledError{&vipkvpb.Throttled{Reason: reason, RetryAfterMs: ms}}
}

// Overloaded makes the ThrottledError of a call that is shed because a node has more load than it can serve.
func Overloaded(reason string, retryAfter time.Duration) error {
	return &ThrottledError{&vipkvpb.Throttled{Reason: reason, RetryAfterMs: retryAfter.Milliseconds(), Overloaded: true}}
}

// IsOverloaded reports whether err is, or wraps, an error of Overloaded, so that the call has had no effect. It is false for
// a write whose outcome is unknown, even if its last attempt was shed.
func IsOverloaded(err error) bool {
	if _, unknown := errors.AsType[*AmbiguousError](err); unknown {
		return false
	}
	throttled, ok := errors.AsType[*ThrottledError](err)
	return ok && throttled.GetOverloaded()
}

// StandbyBehind makes the ThrottledError of a write that is refused because the tenant's standby lags by more than maxLag.
func StandbyBehind(maxLag time.Duration) error {
	return &ThrottledError{&vipkvpb.Throttled{StandbyBehind: true, RetryAfterMs: 1000,
		Reason: fmt.Sprintf("writes are refused while the tenant's standby is more than %v behind (see `vipkv standby status`)", maxLag)}}
}

// IsStandbyBehind is like IsOverloaded, for an error of StandbyBehind.
func IsStandbyBehind(err error) bool {
	_, unknown := errors.AsType[*AmbiguousError](err)
	throttled, ok := errors.AsType[*ThrottledError](err)
	return !unknown && ok && throttled.GetStandbyBehind()
}

// Ambiguous makes an AmbiguousError.
func Ambiguous(reason string) error {
	return &AmbiguousError{&vipkvpb.Ambiguous{Reason: reason}}
}

// TooLarge makes a TooLargeError. subject names the part of the request that is too large.
func TooLarge(subject string, size, limit int) error {
	detail := &vipkvpb.TooLarge{What: subject, Size: uint64(size), Limit: uint64(limit)}
	return &TooLargeError{detail}
}

// DiskFull makes a DiskFullError.
func DiskFull(stores []proto.StoreID) error {
	e := &vipkvpb.DiskFull{}
	for _, s := range stores {
		e.StoreIds = append(e.StoreIds, uint64(s))
	}
	return &DiskFullError{e}
}

// Invalid makes an InvalidArgumentError.
func Invalid(field, reason string) error {
	return &InvalidArgumentError{&vipkvpb.InvalidArgument{Field: field, Reason: reason}}
}

// NotMember makes a NotMemberError.
func NotMember() error { return &NotMemberError{&vipkvpb.NotMember{}} }

// ReadOnly makes a ReadOnlyError.
func ReadOnly() error { return &ReadOnlyError{&vipkvpb.ReadOnly{}} }

// NotSender makes a NotSenderError.
func NotSender() error { return &NotSenderError{&vipkvpb.NotSender{}} }

// Integrity makes an IntegrityError.
func Integrity(reason string) error {
	return &IntegrityError{&vipkvpb.Integrity{Reason: reason}}
}

// Encode converts err to an error with a gRPC status, for a server to return.
func Encode(err error) error {
	if err == nil {
		return nil
	}
	var e Error
	if errors.As(err, &e) {
		s, detailErr := status.New(e.Code(), err.Error()).WithDetails(e.Detail())
		if detailErr != nil {
			return status.Error(codes.Internal, detailErr.Error())
		}
		return s.Err()
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	if s, ok := status.FromError(err); ok {
		return s.Err()
	}
	return status.Error(codes.Internal, err.Error())
}

// Decode converts the error of a gRPC call back to an error of the table. It returns other errors unchanged.
func Decode(err error) error {
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	for _, d := range s.Details() {
		if detail, ok := d.(*vipkvpb.ErrorDetail); ok {
			if e := FromDetail(detail); e != nil {
				return e
			}
		}
	}
	return err
}
