package node

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair"
)

// overload fills the node with calls of a tenant until one is refused, and then ends them. Each reports an unsent call.
func overload(ctx context.Context, n *Node, tenant proto.TenantID) {
	for err := error(nil); err == nil; {
		call := new(fair.Call)
		call.Init(fair.Caller{Tenant: tenant, Unsent: 1})
		limited, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if err = n.member.Scheduler().Start(limited, call); err == nil {
			defer n.member.Scheduler().Finish(call, true)
		}
		cancel()
	}
}

func TestCallsThatStartAtOnceAreAllAnswered(t *testing.T) {
	calls := 20_000
	if testing.Short() {
		calls = 2000
	}
	_, admin := startFullNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	_, credential, err := admin.Admin().CreateTenant(ctx, "burst")
	mustSucceed(t, err)
	c := admin.WithCredential(credential)
	var all errgroup.Group
	for i := range calls {
		all.Go(func() (err error) {
			if key := []byte(strconv.Itoa(i)); i%10 == 0 {
				_, err = c.Put(ctx, key, key, client.PutOptions{})
			} else if _, err = c.Get(ctx, key); errors.Is(err, client.ErrNotFound) {
				err = nil
			}
			return err
		})
	}
	mustSucceed(t, all.Wait())
}

func TestStatusAndMetricsNameTheTenantWhoseCallsAreShed(t *testing.T) {
	n, c := startFullNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	tenant, _, err := c.Admin().CreateTenant(ctx, "loud")
	mustSucceed(t, err)
	for warnings := ""; !strings.Contains(warnings, " of tenant loud"); {
		overload(ctx, n, proto.TenantID(tenant.Id))
		s, err := c.Admin().Status(ctx)
		mustSucceed(t, err)
		if warnings = strings.Join(s.Warnings, "\n"); strings.Contains(strings.Join(s.Problems, "\n"), "overload") {
			t.Fatalf("overload is among the problems: %q", s.Problems)
		}
		if s.Nodes[0].Overload != nil && !strings.Contains(warnings, "vipkv capacity") {
			t.Fatalf("the warnings do not say what to do: %s", warnings)
		}
	}
	families, err := n.metrics.Gather()
	mustSucceed(t, err)
	values := map[string]float64{}
	for _, f := range families {
		values[f.GetName()] = f.Metric[0].GetGauge().GetValue() + f.Metric[0].GetCounter().GetValue()
	}
	for _, name := range []string{"shed_ratio", "tenant_shed_calls_per_second", "calls_limit", "queued_calls_total", "unsent_calls_total"} {
		if values["vipkv_overload_"+name] <= 0 {
			t.Errorf("vipkv_overload_%s is not positive", name)
		}
	}
}
