package admission

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// DedicatedError is the error of Config.Active on a node that is dedicated to other tenants. It does not name the pool,
// which may be named after a customer.
type DedicatedError struct{}

// Error implements error.
func (DedicatedError) Error() string {
	return "this node is dedicated to other tenants: remove it from the client's endpoints"
}

// GRPCStatus returns the code Unavailable, after which the SDKs of all releases turn to another endpoint.
func (e DedicatedError) GRPCStatus() *status.Status { return status.New(codes.Unavailable, e.Error()) }
