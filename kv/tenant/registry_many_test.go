package tenant_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// createMany creates the tenants t0, t1 and so on concurrently, and returns the number of Commits. It needs a bubble.
func (f *fixture) createMany(t *testing.T, n int) (commits int) {
	f.kv.Before = func(_ context.Context, method, _ string) error {
		if method == "Commit" {
			commits++
			<-time.After(time.Millisecond)
		}
		return nil
	}
	defer func() { f.kv.Before = nil }()
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			record, credential, err := f.registry.Create(t.Context(), fmt.Sprint("t", i))
			if err != nil || record.Name != fmt.Sprint("t", i) {
				t.Errorf("tenant %d: %v, %v", i, record, err)
				return
			}
			if p, err := f.auth.Authenticate(t.Context(), credential.Reveal()); p.Tenant() != proto.TenantID(record.Id) {
				t.Errorf("the credential of tenant %d is for %v: %v", record.Id, p, err)
			}
		})
	}
	all.Wait()
	return commits
}

func TestConcurrentCreationsShareCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if commits := newFixture(t, nil).createMany(t, 300); commits > 4 {
			t.Errorf("%d commits", commits)
		}
	})
}

// A call that gives up says whether its tenant may still be created, and does not fail the calls that share its Commit.
func TestCreationsThatGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		f.kv.Before = func(_ context.Context, method, _ string) error {
			if method == "Commit" {
				<-time.After(2 * time.Second)
			}
			return nil
		}
		var all sync.WaitGroup
		errs := make([]error, 4)
		for i, patience := range []time.Duration{time.Minute, time.Second, 3 * time.Second, time.Minute} {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				_, _, errs[i] = f.registry.Create(ctx, fmt.Sprint("t", i))
			})
			synctest.Wait()
		}
		all.Wait()
		_, getErr := f.registry.Get(t.Context(), "t1")
		if errs[0] != nil || errs[3] != nil || !errors.Is(errs[1], context.DeadlineExceeded) ||
			!errors.As(errs[2], new(*rpcerr.AmbiguousError)) || !errors.As(getErr, new(*tenant.NotFoundError)) {
			t.Errorf("%v; the withdrawn tenant: %v", errs, getErr)
		}
	})
}

// noData is the data of tenants that have none.
type noData struct{}

func (noData) EraseTenant(context.Context, proto.TenantID, []byte) ([]byte, uint64, error) {
	return nil, 0, nil
}
func (noData) EraseHistory(context.Context, string) error { return nil }

func TestCountReadsOnlyWhatHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		expect := func(want, wantScans int) {
			t.Helper()
			scans := 0
			f.kv.Before = func(_ context.Context, method, key string) error {
				if method == "Scan" && strings.HasPrefix(key, "tenant/id/") {
					scans++
				}
				return nil
			}
			if n, err := f.registry.Count(t.Context()); n != want || scans != wantScans || err != nil {
				t.Errorf("%d tenants by %d scans, want %d by %d; %v", n, scans, want, wantScans, err)
			}
			f.kv.Before = nil
		}
		expect(0, 0)
		f.createMany(t, 1999)
		expect(1999, 2)
		expect(1999, 0)
		f.create(t, "another")
		expect(2000, 1)
		must(f.registry.Delete(t.Context(), "t7"))
		expect(2000, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		eraser := tenant.NewEraser(tenant.EraserConfig{KV: f.kv, Data: noData{},
			IsLeader: func() bool { return true }, ForgetKeys: func(proto.TenantID) {}})
		if err := eraser.Run(ctx); err != nil {
			t.Fatal(err)
		}
		expect(1999, 1)
	})
}
