package upgrade_test

import (
	"context"
	"fmt"
	"strconv"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

const (
	loudCallers = 64
	quietRate   = 60 // puts a second; release 0.6.0 protects no tenant below 50
)

// underLoudLoad runs steps while one tenant writes as fast as it can beside a quiet one, so that the admission control of both
// binaries is at work. All their calls must succeed. Upgrades from releases before 0.6.0 run without this load.
func (s *scenario) underLoudLoad(steps func()) {
	if s.clusterVersion() < version.Readiness {
		steps()
		return
	}
	ctx := s.t.Context()
	loud, err := s.c.Tenant(ctx, "loud")
	must(s.t, err)
	quiet, err := s.c.Tenant(ctx, "quiet")
	must(s.t, err)
	var last [loudCallers]string // each caller has one key, or the small ranges would split without end
	putLoud := func(ctx context.Context, c measure.Call) error {
		last[c.Caller] = strconv.Itoa(c.N)
		_, err := loud.Put(ctx, fmt.Append(nil, c.Caller), []byte(last[c.Caller]), client.PutOptions{})
		return err
	}
	putQuiet := func(ctx context.Context, c measure.Call) error {
		_, err := quiet.Put(ctx, fmt.Append(nil, c.N), nil, client.PutOptions{})
		return err
	}
	var quietPuts measure.Tally
	loudPuts := measure.Load{Callers: loudCallers}.During(ctx, putLoud, func() {
		quietPuts = measure.Load{Rate: quietRate, Random: true}.During(ctx, putQuiet, steps)
	})
	for name, puts := range map[string]measure.Tally{"loud": loudPuts, "quiet": quietPuts} {
		s.t.Logf("the %s tenant made %.0f puts a second, with a p50 of %v and a p99 of %v", name, puts.Rate(), puts.Latency(0.5), puts.Latency(0.99))
		if puts.Err != nil || puts.Completed == 0 {
			s.t.Errorf("%d of the %s tenant's %d puts succeeded: %v", puts.Served, name, puts.Calls, puts.Err)
		}
	}
	for caller, want := range last {
		if item, err := loud.Get(ctx, fmt.Append(nil, caller)); err != nil || string(item.Value) != want {
			s.t.Errorf("loud caller %d has written %q, and reads %q, %v", caller, want, item.Value, err)
		}
	}
}
