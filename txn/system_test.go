package txn_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// savingOracle must save its bound before it hands out timestamps.
type savingOracle struct {
	txn.Oracle
	save func(context.Context) error
}

func (o *savingOracle) Timestamps(ctx context.Context, count int) (proto.Timestamp, error) {
	if err := o.save(ctx); err != nil {
		return 0, err
	}
	return o.Oracle.Timestamps(ctx, count)
}

func TestOracleDoesNotWaitForAWriteThatWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &savingOracle{}
		b := newBench(nil, func(c *txn.Config) { o.Oracle, c.Oracle = c.Oracle, o })
		put := func(ctx context.Context, key string, at proto.Timestamp) error {
			req := putRequest(key, "")
			req.Tenant = proto.SystemTenant
			_, err := execute(ctx, b.exec, req, func(c *mvcc.Command) { c.At = at })
			return err
		}
		o.save = func(ctx context.Context) error {
			return put(ctx, "bound", proto.MakeTimestamp(baseMillis, 0))
		}
		if err := put(t.Context(), "tenant", 0); err != nil {
			t.Error(err)
		}
		b.checkIdle(t)
	})
}
