package restore

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
)

// reserve gives the new tenant the source's reserved rate. A cluster may be smaller after a disaster, and must still get the
// data. So a reservation that it refuses is only a warning.
func (s *Source) reserve(ctx context.Context, admin *client.Admin, name string) error {
	units := s.then.Record.GetQuota().GetReservedUnitsPerSecond()
	if units == 0 {
		return nil
	}
	_, err := admin.SetQuota(ctx, name, client.QuotaChange{ReservedUnitsPerSecond: &units})
	refusal, ok := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err)
	if !ok || refusal.GRPCStatus().Code() != codes.FailedPrecondition {
		return err
	}
	s.warnf("tenant %s has no reservation: %s. Unless it replaces a tenant that has one, run vipkv tenant quota set %[1]s --reserve %[3]d later",
		name, refusal.GRPCStatus().Message(), units)
	return nil
}
