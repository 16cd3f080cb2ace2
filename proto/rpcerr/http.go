package rpcerr

import (
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// HTTPStatus returns the status with which the HTTP API reports err.
func HTTPStatus(err error) int {
	err = Encode(err)
	switch Decode(err).(type) {
	case *ConditionFailedError:
		return http.StatusPreconditionFailed
	case *TooLargeError:
		return http.StatusRequestEntityTooLarge
	case *RequestReusedError, *RequestOutsideWindowError:
		return http.StatusUnprocessableEntity
	case *BelowFloorError, *BelowSafePointError, *GapError:
		return http.StatusGone
	case *DiskFullError:
		return http.StatusInsufficientStorage
	}
	switch status.Code(err) {
	case codes.OK:
		return http.StatusOK
	case codes.InvalidArgument, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists, codes.FailedPrecondition:
		return http.StatusConflict
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable, codes.Aborted, codes.Canceled: // RetryOf calls their outcome unknown
		return http.StatusServiceUnavailable
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}
