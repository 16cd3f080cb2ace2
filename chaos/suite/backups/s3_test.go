//go:build integration

package backups_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
)

const accessKey, secretKey, region = "tester", "secret-of-the-test", "us-east-1"

// server is a MinIO on loopback.
type server struct {
	t       *testing.T
	spec    proc.Spec
	process *proc.Process
	url     string
	client  *minio.Client
}

func newServer(t *testing.T) *server {
	binary, err := exec.LookPath("minio")
	must(t, err)
	addrs, err := proc.FreeAddresses(2)
	must(t, err)
	dir := t.TempDir()
	s := &server{t: t, url: "http://" + addrs[0], spec: proc.Spec{Binary: binary, Log: filepath.Join(dir, "minio.log"),
		Args: []string{"server", "--quiet", "--address", addrs[0], "--console-address", addrs[1], filepath.Join(dir, "data")},
		Env: []string{"HOME=" + dir, "MINIO_ROOT_USER=" + accessKey, "MINIO_ROOT_PASSWORD=" + secretKey, "MINIO_UPDATE=off",
			"MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off"}}}
	s.client, err = minio.New(addrs[0], &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: region})
	must(t, err)
	s.start()
	t.Cleanup(func() { must(t, s.process.Kill()) })
	return s
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("no %s within a minute", what)
		}
	}
}

func (s *server) start() {
	var err error
	s.process, err = s.spec.Start()
	must(s.t, err)
	await(s.t, "S3 server", func() bool { return second(s.client.ListBuckets(s.t.Context())) == nil })
}

func (s *server) open(destination string) store.Store {
	st, err := store.Open(s.t.Context(), destination, store.Options{Endpoint: s.url, AccessKey: accessKey, SecretKey: secretKey})
	must(s.t, err)
	return st
}

// setQuota limits a bucket by MinIO's admin API.
func (s *server) setQuota(bucket string, size int) {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPut, s.url+"/minio/admin/v3/set-bucket-quota?bucket="+bucket,
		strings.NewReader(fmt.Sprintf(`{"quota":%d,"size":%[1]d,"quotatype":"hard"}`, size)))
	must(s.t, err)
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	resp, err := http.DefaultClient.Do(signer.SignV4(*req, accessKey, secretKey, "", region))
	must(s.t, err)
	must(s.t, resp.Body.Close())
	if resp.StatusCode != http.StatusOK {
		s.t.Fatalf("set a quota: %s", resp.Status)
	}
}

func TestIntegrationBackupsToS3(t *testing.T) {
	s, c, ctx := newServer(t), newCluster(t, 3), t.Context()
	c.env = append(c.env, "AWS_ENDPOINT_URL="+s.url, "AWS_ACCESS_KEY_ID="+accessKey, "AWS_SECRET_ACCESS_KEY="+secretKey)
	for _, bucket := range []string{"backups", "small"} {
		must(t, s.client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}))
	}
	must(t, s.client.EnableVersioning(ctx, "backups"))
	const to = "s3://backups/prod"
	must(t, second(c.acme.Put(ctx, []byte("planted-key"), []byte("planted-value"), client.PutOptions{})))
	c.appendTo("planted-stream", "planted-body")
	c.fill(0, 80, 1, 256<<10)
	const rows = 82

	// interrupt starts a slow full run, and calls disturb once the run has announced its full backup.
	interrupt := func(to string, disturb func(*exec.Cmd)) (string, error) {
		cmd, out := c.command("backup", "run", "--json", "--to", to, "--rate", "8MiB")
		must(t, cmd.Start())
		await(t, "manifest", func() bool {
			for o := range s.open(to).List(ctx, "runs/", func(string) bool { return true }) {
				if strings.HasSuffix(o.Name, "MANIFEST") {
					return true
				}
			}
			return false
		})
		disturb(cmd)
		err := cmd.Wait()
		return out.String(), err
	}
	complete := func(to string) {
		t.Helper()
		c.backUp(to)
		c.expect(0, "ok", "backup", "verify", "--from", to, "--keyfile", c.Keyfile())
	}
	if _, err := interrupt(to, func(cmd *exec.Cmd) { must(t, cmd.Process.Kill()) }); err == nil {
		t.Fatal("the command ended before it was killed")
	}
	c.expect(3, "no backup", "backup", "list", "--from", to)

	leader, err := c.LeaderOf(ctx, "acme", []byte("fill/"))
	must(t, err)
	out, err := interrupt(to+"-node", func(*exec.Cmd) { must(t, c.Kill(leader)) })
	if err != nil || !strings.Contains(out, fmt.Sprintf(`"rows":%d,`, rows)) {
		t.Fatalf("a run has not outlasted the kill of a node: %v: %s", err, out)
	}
	complete(to + "-node")

	out, err = interrupt(to+"-server", func(*exec.Cmd) {
		must(t, s.process.Kill())
		time.Sleep(2 * time.Second)
		s.start()
	})
	t.Logf("after the kill of the server: %v: %s", err, out)
	complete(to + "-server")

	s.setQuota("small", 1<<20)
	c.expect(10, "the destination is full", "backup", "run", "--to", "s3://small", "--rate", "0")
	c.expect(3, "no backup", "backup", "list", "--from", "s3://small")

	// More than one page of a list lies before the runs.
	var g errgroup.Group
	g.SetLimit(8)
	st := s.open(to)
	for i := range 1010 {
		g.Go(func() error { return st.Put(ctx, fmt.Sprintf("runs/0ther/%04d", i), []byte("-")) })
	}
	must(t, g.Wait())
	complete(to) // the command that was killed
	if run := c.backUp(to); run.Incremental != 1 || run.Rows != 0 {
		t.Errorf("the second run is %+v", run)
	}
	for o := range s.client.ListObjectsIter(ctx, "backups", minio.ListObjectsOptions{Prefix: "prod/", Recursive: true}) {
		if must(t, o.Err); !strings.Contains(o.Key, "0ther/") {
			content, err := st.Get(ctx, strings.TrimPrefix(o.Key, "prod/"))
			must(t, err)
			if bytes.Contains(content, []byte("planted")) || bytes.Contains(content, []byte("fill/")) {
				t.Errorf("%s has a key, name or value in clear", o.Key)
			}
		}
	}

	admin := "--credential=@" + c.AdminFile
	c.expect(0, "81 keys, 1 stream with 1 record,", "restore", admin, "--from", to, "--tenant", "acme", "--as", "restored")
	want, _ := c.expect(0, "81 keys", "tenant", "digest", admin, "acme")
	c.expect(0, strings.Fields(want)[0]+"  restored", "tenant", "digest", admin, "restored")
	c.expect(0, "deleting", "tenant", "delete", admin, "restored", "--yes")

	c.backUp(to, "--full", "--rate", "0")
	c.expect(0, "deleted 4 runs", "backup", "prune", "--from", to, "--keep", "0")
	c.expect(0, "ok", "backup", "verify", "--from", to)
	list, _ := c.expect(0, "acme", "backup", "list", "--from", to)
	c.expect(0, "are deleted", "backup", "forget", regexp.MustCompile(`[0-9a-f]{16}`).FindString(list), "--from", to, "--yes")
	for o := range s.client.ListObjectsIter(ctx, "backups", minio.ListObjectsOptions{Prefix: "prod/keys/", WithVersions: true}) {
		t.Errorf("a version of the keys is left: %s %v", o.Key, o.Err)
	}
}
