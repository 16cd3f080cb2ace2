package txn

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/fair"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The work of a command for package fair, in small puts. The figures are rough ratios of processor time on three
// replicas.
const (
	bytesPerWork  = 8 << 10 // of Command.Price
	spanWork      = 0.125   // for each key that a command latches
	pointReadWork = 0.2
	// timePerWork prices the evaluation of a read whose extent is not known in advance, with its answer.
	timePerWork = 40 * time.Microsecond
	// smallWriteWork is the work up to which writes take about equally long.
	smallWriteWork = 4
)

// paced runs one attempt at the command when its tenant's share of the store allows. The command holds no latch while it
// waits. The system tenant is exempt, because all others depend on it. So is the internal tenant, for whose few writes
// nobody should be paced.
func (c *command) paced(
	ctx context.Context, attempt func(*command, context.Context) (*mvcc.Response, error),
) (*mvcc.Response, error) {
	pacer := c.e.cfg.Pacer
	if pacer == nil || c.Tenant == proto.SystemTenant || c.Tenant == keys.InternalTenant || c.Kind == mvcc.KindInMemory {
		return attempt(c, ctx)
	}
	// The later steps of a transaction are urgent, because its intents keep other commands waiting. So is a
	// command that has waited for an intent, because others are behind it in the key's queue.
	cost := fair.Command{Tenant: c.Tenant, Range: c.Range, Work: pointReadWork,
		Urgent: c.Settles || c.HasTimestamp || c.admitted}
	switch {
	case c.Kind == mvcc.KindWrite:
		cost.Work = 1 + float64(c.Price)/bytesPerWork + float64(len(c.Spans)-1)*spanWork
	case !c.PointRead:
		cost.OpenEnded = true
	}
	ticket, err := pacer.Admit(ctx, cost)
	if err != nil {
		return nil, err
	}
	c.admitted, c.readTime = true, 0
	resp, err := attempt(c, ctx)
	outcome := fair.Outcome{Failed: err != nil}
	switch {
	case cost.OpenEnded:
		outcome.ExtraWork = float64(c.readTime) / float64(timePerWork)
	case err == nil && !cost.Urgent && !c.Local:
		outcome.SmallRead = c.PointRead
		outcome.SmallWrite = c.replicated && cost.Work <= smallWriteWork
	}
	ticket.Done(outcome)
	return resp, err
}

// timeRead adds the time until the returned function is called to c.readTime.
func (c *command) timeRead() (stop func()) {
	began := c.e.cfg.Clock()
	return func() { c.readTime += c.e.cfg.Clock() - began }
}
