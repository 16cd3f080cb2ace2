package live

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// probeKeys returns the number of probed keys: one for each range.
func (r *run) probeKeys() int { return max(1, r.p.Ranges) }

// openTenant returns a client of one of the run's tenants. It creates the tenant, unless that is the existing tenant in
// Plan.Tenant.
func (r *run) openTenant(ctx context.Context, name string) (cl *client.Client, err error) {
	// The session asks for the main tenant by its default name, but Plan.Tenant may give it another name.
	if name == "chaos-"+r.id {
		name = r.tenantName
	}
	if cl = r.clients[name]; cl != nil {
		return cl, nil
	}
	credential := r.p.Tenant.Credential
	if name != r.p.Tenant.Name {
		if _, credential, err = r.admin.CreateTenant(ctx, name); err != nil {
			return nil, fmt.Errorf("make the tenant %s: %w", name, err)
		}
		r.logf("created the tenant %s for this run; it is not deleted afterwards", name)
	}
	cl, err = client.Open(ctx, client.Options{Endpoints: r.c.Endpoints, Credential: credential,
		Plaintext: r.c.Plaintext, Timeout: callTimeout, Dial: r.conns.dial})
	if err == nil {
		r.clients[name] = cl
	}
	return cl, err
}

// prepare creates or checks the main tenant, and splits its keys so that each probe has a range of its own.
func (r *run) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cl, err := r.openTenant(ctx, r.tenantName)
	if err != nil {
		return err
	}
	t, getErr := r.admin.GetTenant(ctx, r.tenantName)
	page, scanErr := cl.ScanPage(ctx, client.ScanOptions{Limit: 1})
	if err := cmp.Or(getErr, scanErr); err != nil {
		return fmt.Errorf("tenant %s: %w", r.tenantName, err)
	}
	if len(page.Items) > 0 {
		return &PlanError{fmt.Errorf("tenant %s is not empty: a run needs its own", r.tenantName)}
	}
	r.tenant = proto.TenantID(t.Id)
	for _, k := range newProbe(r.prefix, max(0, r.p.Ranges)).keys {
		if _, err := r.admin.SplitRange(ctx, keys.Plain(r.tenant, []byte(k))); err != nil {
			return fmt.Errorf("split the run's own keys: %w", err)
		}
	}
	return nil
}

// startLoad starts the workloads and the probes.
func (r *run) startLoad(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	r.work, err = StartSession(ctx, SessionConfig{
		Name: "chaos-" + r.id, Tenant: r.openTenant, Timeout: finalTimeout, MinOK: opsMin,
		Workloads: r.p.Workloads, Options: workload.Options{Prefix: r.prefix},
		Load: load.Config{Rate: r.p.Rate, Seed: r.p.Seed},
	})
	if err != nil {
		return err
	}
	r.probes, err = load.Start(ctx, load.Config{Seed: r.p.Seed,
		Stores:    map[string]workload.Store{"": r.clients[r.tenantName]},
		Workloads: []workload.Workload{newProbe(r.prefix, r.probeKeys())},
		Rate:      probeRate * float64(r.probeKeys())})
	if err != nil {
		r.work.Stop()
	}
	return err
}

// sampleKey returns a random key that the workloads have used in the run's main tenant. It ignores streams. If there is
// no such key yet, it returns a random key with the run's prefix.
func (r *run) sampleKey(rnd *rand.Rand) string {
	var keys []string
	for _, op := range r.work.Ops() {
		if op.Tenant != "" {
			continue
		}
		if slices.Contains([]string{"register", "set", "counter", "monotonic"}, op.Workload) {
			keys = append(keys, op.Key)
		}
		for _, part := range op.Txn {
			keys = append(keys, part.Key)
		}
	}
	if len(keys) == 0 {
		return fmt.Sprintf("%s%04x", r.prefix, rnd.IntN(1<<16))
	}
	return keys[rnd.IntN(len(keys))]
}
