//go:build integration

package backups_test

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

// delayed returns the URL of a proxy before the server, which counts and delays the requests.
func (s *server) delayed(t *testing.T, delay time.Duration, requests *atomic.Int64) string {
	target, err := url.Parse(s.url)
	must(t, err)
	pass := httputil.NewSingleHostReverseProxy(target)
	pass.Transport = &http.Transport{MaxIdleConnsPerHost: 256}
	p := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		time.Sleep(delay)
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(p.Close)
	return p.URL
}

var (
	tenantCount = flag.Int("tenants", 0, "TestRestoreAllTime: the number of tenants; 0: skip the test")
	chainLength = flag.Int("chain", 30, "TestRestoreAllTime: the number of backups in the chains")
)

// TestRestoreAllTime prints the figures of `make bench CASE=restore-all`. Each tenant begins with a key, and gets another before
// every tenth backup.
func TestRestoreAllTime(t *testing.T) {
	const to, limitMiB = "s3://backups/prod", 256
	tenants, runs := *tenantCount, *chainLength
	if tenants == 0 {
		t.Skip("needs -tenants")
	}
	s, c, ctx := newServer(t), newCluster(t, 1), t.Context()
	must(t, s.client.MakeBucket(ctx, "backups", minio.MakeBucketOptions{}))
	c.env = []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey, "AWS_ENDPOINT_URL=" + s.url}
	_, err := c.admin.DeleteTenant(ctx, "acme")
	must(t, err)
	clients := make([]*client.Client, tenants)
	for run := range runs {
		var g errgroup.Group
		g.SetLimit(16)
		for i := range clients {
			g.Go(func() error {
				if run == 0 {
					_, credential, err := c.admin.CreateTenant(ctx, fmt.Sprint("tenant-", i))
					if err != nil {
						return err
					}
					clients[i] = c.acme.WithCredential(credential)
				} else if (i+run)%10 != 0 {
					return nil
				}
				return second(clients[i].Put(ctx, fmt.Append(nil, run), make([]byte, 100), client.PutOptions{}))
			})
		}
		must(t, g.Wait())
		c.backUp(to, "--parallel", "16", "--full-after", fmt.Sprint(runs))
	}
	for _, delay := range []time.Duration{0, 20 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			var requests atomic.Int64
			fresh := newCluster(t, 1)
			fresh.env = c.env
			began := time.Now()
			_, state := fresh.expect(0, "their credentials", "restore", "--all", "--from", to, "--s3-endpoint", s.delayed(t, delay, &requests),
				"--credential=@"+fresh.AdminFile, "--source-keyfile", c.Keyfile(), "--credentials-out", filepath.Join(t.TempDir(), "tenants.json"))
			peak := state.SysUsage().(*syscall.Rusage).Maxrss >> 10
			t.Logf("%d tenants, chains of %d backups: %.1f s, %d requests, %d MiB", tenants, runs, time.Since(began).Seconds(), requests.Load(), peak)
			if peak >= limitMiB {
				t.Errorf("that is not below %d MiB", limitMiB)
			}
		})
	}
}
