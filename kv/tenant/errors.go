package tenant

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// AlreadyExistsError means that the name is taken. Nothing was changed. Its gRPC code is AlreadyExists.
type AlreadyExistsError struct{ Name string }

func (e *AlreadyExistsError) Error() string {
	return fmt.Sprintf("there is a tenant %q already", e.Name)
}

// GRPCStatus returns the error's gRPC status.
func (e *AlreadyExistsError) GRPCStatus() *status.Status {
	return status.New(codes.AlreadyExists, e.Error())
}

// NotFoundError means that the tenant or credential does not exist. Nothing was changed. Its gRPC code is NotFound.
type NotFoundError struct{ What string }

func (e *NotFoundError) Error() string { return "there is no " + e.What }

// GRPCStatus returns the error's gRPC status.
func (e *NotFoundError) GRPCStatus() *status.Status { return status.New(codes.NotFound, e.Error()) }

// DeletingError means that the tenant is being deleted, which is final. Nothing was changed. Its gRPC code is
// FailedPrecondition.
type DeletingError struct{ Name string }

func (e *DeletingError) Error() string {
	return fmt.Sprintf("tenant %q is being deleted, which cannot be undone; "+
		"its name can be used again once its data has been deleted", e.Name)
}

// GRPCStatus returns the error's gRPC status.
func (e *DeletingError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

// OwnCredentialError means that an administrator's credential tried to revoke itself. Nothing was changed. Its gRPC
// code is FailedPrecondition.
type OwnCredentialError struct{ KeyID string }

func (e *OwnCredentialError) Error() string {
	return fmt.Sprintf("credential %s cannot revoke itself; "+
		"create another administrator's credential and use that one to revoke it", e.KeyID)
}

// GRPCStatus returns the error's gRPC status.
func (e *OwnCredentialError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

// LastingAdminError means that an admin credential that expires tried to revoke one that does not. Nothing was changed.
// Its gRPC code is FailedPrecondition.
type LastingAdminError struct{ KeyID string }

func (e *LastingAdminError) Error() string {
	return fmt.Sprintf("credential %s never expires, so only an admin credential that never expires can revoke it; "+
		"otherwise the cluster could be left without one", e.KeyID)
}

// GRPCStatus returns the error's gRPC status.
func (e *LastingAdminError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

// UnauthenticatedError means that the caller has no valid credential. Nothing was changed. Its gRPC code is
// Unauthenticated. Reason says what to do and contains no part of the secret.
type UnauthenticatedError struct{ Reason string }

func (e *UnauthenticatedError) Error() string { return e.Reason }

// GRPCStatus returns the error's gRPC status.
func (e *UnauthenticatedError) GRPCStatus() *status.Status {
	return status.New(codes.Unauthenticated, e.Reason)
}

func noCredential() error {
	return &UnauthenticatedError{Reason: "no credential was given; " +
		"give the tenant's credential with --credential or the environment variable VIPKV_CREDENTIAL " +
		"(programs: the metadata \"authorization: Bearer vipkv1_...\")"}
}

func unknownCredential() error {
	return &UnauthenticatedError{Reason: "the credential is not known here or was revoked, or it expired over a week ago; " +
		"check that --credential or VIPKV_CREDENTIAL is for this cluster, " +
		"or make a new one with `vipkv tenant credential create`"}
}

func expiredCredential(expiresMs int64) error {
	return &UnauthenticatedError{Reason: "the credential expired at " +
		time.UnixMilli(expiresMs).UTC().Format(time.RFC3339) + "; an administrator can make a new one"}
}

func unknownToken() error {
	return &UnauthenticatedError{Reason: "the token's signature does not match, or its key is not known here or was " +
		"revoked; the header \"kid\" must be an id from `vipkv tenant token-key list`"}
}
