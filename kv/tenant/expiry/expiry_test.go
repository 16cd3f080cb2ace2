package expiry

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const day = 24 * time.Hour

// cluster is a system range in virtual time, and counts its commits.
type cluster struct {
	tenant.SystemKV
	t                *testing.T
	registry         *tenant.Registry
	auth             *tenant.Authenticator
	commits, aheadMs atomic.Int64
}

func (c *cluster) Commit(ctx context.Context, conditions []tenant.Condition, mutations []tenant.Mutation) error {
	c.commits.Add(1)
	return c.SystemKV.Commit(ctx, conditions, mutations)
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func inCluster(t *testing.T, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c, path := &cluster{SystemKV: tenanttest.New(), t: t}, t.TempDir()+"/keyfile"
		c.must(encryption.CreateKeyfile(path))
		keys, err := encryption.LoadKeyfile(path)
		c.must(err)
		c.registry, err = tenant.NewRegistry(tenant.RegistryConfig{KV: c, Service: keys, RootKey: keys.Active(), Pepper: keys.Pepper(),
			ClusterVersion: version.Fixed(version.Newest),
			Fingerprint:    func(context.Context) (string, error) { return strings.Repeat("a", 32), nil }})
		c.must(err)
		c.auth, err = tenant.NewAuthenticator(tenant.AuthConfig{KV: c, Pepper: keys.Pepper()})
		c.must(err)
		test(t, c)
	})
}

func (c *cluster) nowMs() int64 { return time.Now().UnixMilli() + c.aheadMs.Load() }

func (c *cluster) create(owner proto.TenantID, valid time.Duration) tenant.Credential {
	made, _, err := c.registry.CreateLimitedCredential(c.t.Context(), owner, "", tenant.Limits{ValidMs: valid.Milliseconds()})
	c.must(err)
	return made
}

func (c *cluster) watcher() *Watcher {
	return NewWatcher(WatcherConfig{KV: c, Registry: c.registry, TakeUsed: c.auth.TakeUsed, CalendarMs: c.nowMs,
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
}

// look presents some credentials, and returns the number of warnings after the next look.
func (c *cluster) look(w *Watcher, used ...tenant.Credential) int {
	for _, credential := range used {
		_, _ = c.auth.Authenticate(c.t.Context(), credential.Reveal()) // it may have expired
	}
	c.must(w.look(c.t.Context()))
	return len(w.Findings().KeyIDs)
}

func (c *cluster) wantRows(prefix string, want int) {
	c.t.Helper()
	if items, err := c.Scan(c.t.Context(), prefix); err != nil || len(items) != want {
		c.t.Fatalf("%d rows under %s, want %d: %v", len(items), prefix, want, err)
	}
}

func TestAWarningLastsFromTheNoticePeriodUntilTheUseEnds(t *testing.T) {
	for _, tc := range []struct{ valid, notice, usedEvery time.Duration }{
		{30 * day, 7 * day, day}, {30 * day, 7 * day, time.Hour}, {day, 6 * time.Hour, time.Hour},
	} {
		inCluster(t, func(t *testing.T, c *cluster) {
			w, used, lasting := c.watcher(), c.create(0, tc.valid), c.create(0, 0)
			c.create(0, tc.valid) // never used
			c.commits.Store(0)
			for age := time.Duration(0); age < tc.valid+tc.notice; age += time.Hour {
				if age%tc.usedEvery == 0 {
					c.look(w, used, lasting)
				}
				other := c.watcher() // of another node, or after a restart
				if n := c.look(other); n > 1 || (n == 1) != (age >= tc.valid-tc.notice) || n == 1 && other.secondsLeft() != (tc.valid-age).Seconds() {
					t.Fatalf("%v: %d warnings at the age of %v, with %v s left", tc, n, age, other.secondsLeft())
				}
				c.look(w)
				time.Sleep(time.Hour)
			}
			time.Sleep(tc.notice / 4)
			if n := c.look(w); n != 0 || c.commits.Load() > 33 {
				t.Errorf("%v: %d warnings remain, after %d commits", tc, n, c.commits.Load())
			}
			c.wantRows(usePrefix, 0)
		})
	}
}

func TestManyWarningsComeAndGoWithAWrongCalendar(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		w, all := c.watcher(), make([]tenant.Credential, changesMax+1)
		for i := range all {
			all[i] = c.create(0, day+time.Duration(i)*time.Second)
		}
		c.aheadMs.Store(365 * day.Milliseconds())
		first, second := c.look(w, all...), c.look(w)
		if named := w.Findings().First; first != changesMax || second != len(all) || len(named) != namedMax || named[0].KeyID != all[0].KeyID() {
			t.Fatalf("%d and %d warnings, of which %d are named", first, second, len(named))
		}
		c.aheadMs.Store(0)
		if n := c.look(w) + c.look(w); n != 0 {
			t.Errorf("%d warnings after the correction", n)
		}
		c.wantRows(usePrefix, 0)
	})
}

func TestOnlyLongExpiredCredentialsAreDeleted(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		const short = 600
		for i := range short {
			c.create(proto.TenantID(i%3), time.Hour)
		}
		c.create(0, 0)
		c.create(1, 30*day)
		c.create(3, time.Hour)
		standby, err := pb.Marshal(&internalpb.TenantRecord{PairRole: vipkvpb.PairRole_PAIR_ROLE_STANDBY})
		c.must(err)
		c.must(c.Commit(t.Context(), nil, []tenant.Mutation{{Key: tenant.RecordKey(3), Value: standby}}))
		acts := make(chan act.Act, 10)
		c.aheadMs.Store(365 * day.Milliseconds())
		go Sweeper{Registry: c.registry, IsLeader: func() bool { return true }, EarliestMs: c.nowMs, Yield: context.Context.Err,
			Audit: func(a act.Act) { acts <- a }, Logger: slog.New(slog.DiscardHandler)}.Run(t.Context())
		for range 12 { // the clocks are wrong at the start, and at some sweeps
			c.aheadMs.Store(365 * day.Milliseconds())
			time.Sleep(5 * time.Hour)
			c.aheadMs.Store(0)
			time.Sleep(9 * time.Hour)
		}
		c.wantRows("apikey/", short+3)
		time.Sleep(day)
		c.wantRows("apikey/", 3)
		c.wantRows("tenant/cred/", 3)
		if len(acts) != 1 || (<-acts).Details["count"] != "600" {
			t.Error("the audit log lacks the deletion")
		}
	})
}
