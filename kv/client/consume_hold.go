package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// registerRetry is the pause after a registration has failed.
const registerRetry = time.Minute

// ErrNotRegistered means that the cluster has not accepted a consumer: it runs release 0.3.0 or has not finished its
// upgrade, or the tenant has too many consumers. Such a consumer works, and tries to register again each minute. But it
// is not listed, cannot save its cursor at a full quota, and Consume may fall behind only by the tenant's history.
var ErrNotRegistered = errors.New("is not registered")

// registration is what a consumer knows of its entry in the cluster's list.
type registration struct {
	registered *vipkvpb.RegisterConsumerResponse // the last answer; nil: the consumer is not registered
	renewAt    time.Time
	declined   error // wraps ErrNotRegistered, if the consumer goes on without a registration
}

// renew registers the consumer if that is due.
func (cs *consumer) renew(ctx context.Context) error {
	if cs.now().Before(cs.renewAt) {
		return nil
	}
	return cs.register(ctx)
}

// register tells the cluster of the consumer and its saved position. It returns no error if the consumer can go on
// without a registration.
func (cs *consumer) register(ctx context.Context) error {
	req := &vipkvpb.RegisterConsumerRequest{Cursor: cs.o.Cursor, Target: cs.target.message, Position: cs.saved,
		InitialState: cs.o.InitialState, HoldMs: ceilMs(cs.o.Hold), Records: cs.records}
	var res *vipkvpb.RegisterConsumerResponse
	err := cs.c.do(ctx, call{name: "register the consumer", ungated: true, // it can be repeated, so it does not count as a write
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewWatchClient(conn).RegisterConsumer(ctx, req, opts...)
			return err
		}})
	switch {
	case err == nil:
		cs.registration = registration{registered: res, renewAt: cs.now().Add(renewInterval(res))}
		return nil
	case declinesRegistration(err):
		cs.registered = nil
	case ctx.Err() != nil || !isTransient(err) || isReplacing(err) || cs.version == 0:
		return cursorError(err)
	}
	if cs.renewAt = cs.now().Add(registerRetry); cs.registered != nil || cs.declined != nil {
		return nil
	}
	lacks := "its changes are kept only for the tenant's history"
	if cs.records {
		lacks = "it cannot save its cursor at a full quota"
	}
	cause := err.Error()
	if status.Code(err) == codes.Unimplemented {
		cause = "the cluster runs an earlier release"
	}
	declined := fmt.Errorf("the consumer %q %w, so %s: %s", cs.o.Cursor, ErrNotRegistered, lacks, cause)
	if cs.o.Warn == nil && cs.o.Hold != 0 && !cs.records {
		if isTransient(err) {
			return err
		}
		return declined
	}
	cs.declined = declined
	cs.warn(declined)
	return nil
}

// declinesRegistration reports whether an error means that the cluster is too old for consumers, or has no room for one.
func declinesRegistration(err error) bool {
	if typed, ok := errors.AsType[rpcerr.Error](err); ok {
		_, tooLarge := typed.(*rpcerr.TooLargeError)
		return tooLarge
	}
	return status.Code(err) == codes.Unimplemented || status.Code(err) == codes.FailedPrecondition
}

func renewInterval(res *vipkvpb.RegisterConsumerResponse) time.Duration {
	return max(time.Duration(res.RenewMs)*time.Millisecond, time.Second)
}

// saveInterval returns how often an idle consumer saves its token.
func (cs *consumer) saveInterval() time.Duration {
	if cs.registered == nil {
		return cursorSaveInterval
	}
	return min(cursorSaveInterval, renewInterval(cs.registered))
}

// explainGap adds to a gap what the consumer knows of its hold. It returns other errors unchanged.
func (cs *consumer) explainGap(err error) error {
	switch _, gap := errors.AsType[*rpcerr.GapError](err); {
	case gap && cs.declined != nil && !cs.records:
		return fmt.Errorf("%w; %w", err, cs.declined)
	case gap && cs.registered.GetYielded():
		return fmt.Errorf("%w; the consumer's hold has ended early, because the tenant has reached its storage quota", err)
	}
	return err
}

// Consumers returns the tenant's registered consumers whose cursors the caller may read, in the order of their cursors.
// To remove one, stop it and delete its cursor.
func (c *Client) Consumers(ctx context.Context) ([]*vipkvpb.Consumer, error) {
	var res *vipkvpb.ListConsumersResponse
	err := c.do(ctx, call{name: "list consumers",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewWatchClient(conn).ListConsumers(ctx, &vipkvpb.ListConsumersRequest{}, opts...)
			return err
		}})
	return res.GetConsumers(), err
}

// TenantConsumers is Client.Consumers for an operator.
func (a *Admin) TenantConsumers(ctx context.Context, tenant string) ([]*vipkvpb.Consumer, error) {
	req := &vipkvpb.ListTenantConsumersRequest{Tenant: tenant}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ListTenantConsumers, req, call{name: "list consumers"})
	return res.GetConsumers(), err
}

// ReleaseConsumer ends the hold of a tenant's consumer, and takes it off the list. Its cursor stays, and a consumer that
// runs registers again. found is false if it was not registered, which a retry of the call may also report.
func (a *Admin) ReleaseConsumer(ctx context.Context, tenant string, cursor []byte) (found bool, err error) {
	req := &vipkvpb.ReleaseConsumerRequest{Tenant: tenant, Cursor: cursor}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.ReleaseConsumer, req, call{name: "release consumer", writes: true})
	return res.GetFound(), err
}
