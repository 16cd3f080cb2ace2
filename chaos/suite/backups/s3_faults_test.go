//go:build integration

package backups_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/vipkv/vipkv/kv/client"
)

// fault makes a proxy answer some requests itself.
type fault struct {
	match  string // a regular expression for "METHOD URI"
	status int
	body   string
	left   atomic.Int64 // how many more requests it answers
}

// proxy returns the URL of a proxy before the server, which applies a fault to the first few requests that match.
func (s *server) proxy(t *testing.T, f *fault, times int64) string {
	target, err := url.Parse(s.url)
	must(t, err)
	f.left.Store(times)
	pass := httputil.NewSingleHostReverseProxy(target)
	p := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if regexp.MustCompile(f.match).MatchString(r.Method+" "+r.RequestURI) && f.left.Add(-1) >= 0 {
			w.WriteHeader(f.status)
			fmt.Fprint(w, f.body)
		} else {
			pass.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(p.Close)
	return p.URL
}

// withPolicy returns the environment of a session that has only the rights of a shipped policy.
func (s *server) withPolicy(t *testing.T, file, bucket, prefix string) []string {
	policy, err := os.ReadFile("../../../deploy/s3/" + file)
	must(t, err)
	role, err := credentials.NewSTSAssumeRole(s.url, credentials.STSAssumeRoleOptions{AccessKey: accessKey, SecretKey: secretKey,
		Location: region, Policy: strings.NewReplacer("BUCKET", bucket, "PREFIX", prefix).Replace(string(policy))})
	must(t, err)
	v, err := role.GetWithContext(nil)
	must(t, err)
	return []string{"AWS_ACCESS_KEY_ID=" + v.AccessKeyID, "AWS_SECRET_ACCESS_KEY=" + v.SecretAccessKey, "AWS_SESSION_TOKEN=" + v.SessionToken}
}

func TestIntegrationS3AsItReallyBehaves(t *testing.T) {
	s, base, ctx := newServer(t), newCluster(t, 1), t.Context()
	must(t, second(base.acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{})))
	// each runs a case with a bucket of its own.
	each := func(bucket string, locks bool, test func(t *testing.T, c *cluster, to string)) {
		t.Run(bucket, func(t *testing.T) {
			must(t, s.client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{ObjectLocking: locks}))
			c := *base
			c.t, c.env = t, slices.Concat(base.env, []string{"AWS_ENDPOINT_URL=" + s.url, "AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey})
			test(t, &c, "s3://"+bucket+"/prod")
		})
	}
	domainIn := func(c *cluster, to string) string {
		list, _ := c.expect(0, "acme", "backup", "list", "--from", to)
		return regexp.MustCompile(`[0-9a-f]{16}`).FindString(list)
	}

	each("foreign-404", false, func(t *testing.T, c *cluster, to string) {
		c.backUp(to)
		f := &fault{match: "^GET .*/keys/", status: http.StatusNotFound, body: "404 page not found"}
		if run := c.backUp(to, "--s3-endpoint", s.proxy(t, f, 3)); run.Incremental != 1 || f.left.Load() >= 0 {
			t.Errorf("the run is %+v", run)
		}
		c.expect(0, "ok", "backup", "verify", "--from", to, "--keyfile", c.Keyfile())
	})

	each("slow-down", false, func(t *testing.T, c *cluster, to string) {
		f := &fault{match: "^PUT .*frames", status: http.StatusServiceUnavailable, body: "<Error><Code>SlowDown</Code></Error>"}
		c.expect(0, "repeating the request", "backup", "run", "--to", to, "--s3-endpoint", s.proxy(t, f, 11))
		if near, far := c.backUp(to), c.backUp(to, "--s3-endpoint", s.proxy(t, f, 0)); near.Job == far.Job {
			t.Errorf("two servers share the job %s", near.Job)
		}
	})

	each("versions-of-google", false, func(t *testing.T, c *cluster, to string) {
		c.backUp(to)
		c.backUp(to, "--full")
		f := &fault{match: "[?&]versions", status: http.StatusOK, body: "<ListBucketResult><Marker/></ListBucketResult>"}
		google := "--s3-endpoint=" + s.proxy(t, f, 1000)
		c.expect(3, "no backup", "backup", "prune", "--from", to+"uction", "--keep", "0", google)
		c.expect(0, "deleted 1 run,", "backup", "prune", "--from", to, "--keep", "0", google)
		must(t, s.client.EnableVersioning(ctx, "versions-of-google"))
		c.expect(1, "without versioning", "backup", "forget", domainIn(c, to), "--from", to, "--yes", google)
	})

	each("locked", true, func(t *testing.T, c *cluster, to string) {
		c.backUp(to)
		c.backUp(to, "--full")
		must(t, s.client.SetObjectLockConfig(ctx, "locked", new(minio.Compliance), new(uint(1)), new(minio.Days)))
		locked := c.backUp(to, "--full")
		c.backUp(to, "--full")
		if out, _ := c.expect(1, "deleted 2 runs", "backup", "prune", "--from", to, "--keep", "0"); !strings.Contains(out, locked.Run+" stays") {
			t.Errorf("the locked run is not named: %s", out)
		}
		c.expect(1, "can still be opened", "backup", "forget", domainIn(c, to), "--from", to, "--yes")
		c.expect(0, "ok: tenants 1, runs 2", "backup", "verify", "--from", to, "--keyfile", c.Keyfile())
		c.expect(0, locked.Time+" to ", "backup", "list", "--from", to)
	})

	each("policies", false, func(t *testing.T, c *cluster, to string) {
		must(t, s.client.EnableVersioning(ctx, "policies"))
		c.env = append(c.env, s.withPolicy(t, "backup-policy.json", "policies", "prod")...)
		c.backUp(to)
		c.backUp(to, "--full")
		c.expect(0, "ok", "backup", "verify", "--from", to)
		c.expect(1, "forbids", "backup", "run", "--to", "s3://policies/other")
		c.expect(1, "", "backup", "prune", "--from", to, "--keep", "0")
		c.expect(0, "runs 2", "backup", "verify", "--from", to)

		c.env = append(c.env, s.withPolicy(t, "prune-policy.json", "policies", "prod")...)
		c.expect(0, "deleted 1 run,", "backup", "prune", "--from", to, "--keep", "0")
		// As after a lifecycle rule, the keys are old versions behind delete markers.
		domain, keys := domainIn(c, to), minio.ListObjectsOptions{Prefix: "prod/keys/"}
		for o := range s.client.ListObjectsIter(ctx, "policies", keys) {
			must(t, s.client.RemoveObject(ctx, "policies", o.Key, minio.RemoveObjectOptions{}))
		}
		c.expect(0, "are deleted", "backup", "forget", domain, "--from", to, "--yes")
		keys.WithVersions = true
		for o := range s.client.ListObjectsIter(ctx, "policies", keys) {
			t.Errorf("a version of the keys is left: %s %v", o.Key, o.Err)
		}
	})

	// This case adds tenants, so it comes last.
	each("index", false, func(_ *testing.T, c *cluster, to string) { c.checkIndex(to, s.open(to), "1 key") })
}
