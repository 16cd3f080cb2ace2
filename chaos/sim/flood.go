package sim

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// flood keeps a node's gate closed, which the few simulated clients cannot. Its large commands fill the window, and it reports
// for an imaginary store that the workloads' tenants are loud, one at a time.
func (f *front) flood() {
	const floodTenant, floodStore = simTenant + 100, proto.StoreID(1000)
	c, scheduler, ctx := f.s.c, f.member.Scheduler(), context.Background()
	for !c.stopped {
		loud := uint32(simTenant) + 1 + uint32(c.k.now/(2*sec)%2)
		scheduler.Hear(floodStore, &internalpb.DemandReport{Light: 2, Asked: 1000, Harmed: true, Queued: true,
			Tenants: []*internalpb.TenantDemand{{Tenant: loud, Weight: 1, Done: 1000, Busy: true}}})
		ticket, _ := scheduler.Admit(ctx, floodTenant, policy.Command{Work: 100}) // a refusal is a pause like any other
		_ = f.proc.Sleep(ctx, 20*time.Millisecond)                                // this context never ends
		if scheduler.GiveWay(ctx) > 0 {
			c.count("steps that meet a hold")
		}
		ticket.Done(policy.Outcome{})
	}
}
