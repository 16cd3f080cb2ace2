package compat_test

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// The sample of restored clusters has two of one node, which have begun a branch after `cluster restore`. The one named due was
// restored again, and has not run since.
var restoredSites = map[string]int{"begun": eastPort, "due": westPort}

// TestWriteSampleOfRestoredClusters is a part of make sample. It writes with this build.
func TestWriteSampleOfRestoredClusters(t *testing.T) {
	file := fmt.Sprintf("testdata/restored-%d.tar.gz", version.Newest)
	if _, err := os.Stat(file); err == nil || *writer == "" {
		t.Skip("needs -writer, and a format without a sample")
	}
	inPair(t, func(p pairSample) { p.writeRestored(file) })
}

func TestSamplesOfRestoredClustersBranchOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters for each sample")
	}
	files, err := filepath.Glob("testdata/restored-*.tar.gz")
	must(t, err)
	own := filepath.Join(t.TempDir(), "this-build")
	inPair(t, func(p pairSample) { p.writeRestored(own) })
	for _, file := range append(files, own) {
		t.Run(filepath.Base(file), func(t *testing.T) { inPair(t, func(p pairSample) { p.openRestored(file) }) })
	}
}

func (p pairSample) restoreInPlace(name string, port int) {
	must(p.t, os.RemoveAll(string(identity.DirFor(p.path(name)))))
	p.succeeds(node.Restore(p.path("keyfile"), []node.Copy{{DataDir: p.path(name), PeerAddress: fmt.Sprint("127.0.0.1:", port+1)}}))
	must(p.t, os.RemoveAll(filepath.Join(p.path(name), engine.Ballast)))
}

// runForEpoch runs a site for one append, and returns the stream's epoch.
func (p pairSample) runForEpoch(name string, port int) []byte {
	_, stop := p.start(name, port, false)
	defer stop()
	c := p.client(port, name+".tenant")
	defer c.Close()
	got, err := c.Append(p.t.Context(), "log", []client.Record{{}}, client.AppendOptions{})
	must(p.t, err)
	return got.Epoch
}

func (p pairSample) writeRestored(file string) {
	must(p.t, encryption.CreateKeyfile(p.path("keyfile")))
	for name, port := range restoredSites {
		site, stop := p.start(name, port, true)
		_, credential, err := site.Admin().CreateTenant(p.t.Context(), "bank")
		must(p.t, err)
		must(p.t, os.WriteFile(p.path(name+".tenant"), []byte(credential), 0o600))
		stop()
		p.restoreInPlace(name, port)
		must(p.t, os.WriteFile(p.path(name+".epoch"), p.runForEpoch(name, port), 0o600))
	}
	p.restoreInPlace("due", westPort)
	packDir(p.t, p.dir, file)
}

func (p pairSample) openRestored(file string) {
	must(p.t, compat.Unpack(file, p.dir))
	time.Sleep(time.Hour) // each bubble begins at the same time
	for name, port := range restoredSites {
		stored, err := os.ReadFile(p.path(name + ".epoch"))
		must(p.t, err)
		if got := p.runForEpoch(name, port); !branch.SameStream(got, stored) || bytes.Equal(got, stored) != (name == "begun") {
			p.t.Errorf("in the cluster %s, the epoch %x has become %x", name, stored, got)
		}
	}
}

// checkPromotedBranch names a new record of bank on west, in calls that are older than the promotion by their age. The generation
// that they knew must decide.
func (p pairSample) checkPromotedBranch(c *client.Client) {
	t, roots := p.t, x509.NewCertPool()
	p.succeeds(c.Append(t.Context(), "new", []client.Record{{}}, client.AppendOptions{}))
	authority, err := c.Authority(t.Context())
	must(t, err)
	roots.AddCert(authority)
	conn, err := grpc.NewClient(fmt.Sprint("passthrough:///127.0.0.1:", westPort), grpc.WithContextDialer(p.host.Dial),
		grpc.WithTransportCredentials(credentials.NewClientTLSFromCert(roots, "")))
	must(t, err)
	defer conn.Close()
	credential, err := os.ReadFile(p.path("bank"))
	must(t, err)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+string(credential))
	redact := func(generation uint64) error {
		id := reqid.New(time.Now().UnixMilli(), [16]byte{})
		_, err := vipkvpb.NewStreamsClient(conn).Redact(ctx, &vipkvpb.RedactRequest{Stream: []byte("new"), Seq: 1,
			RequestId: &vipkvpb.RequestId{Id: id[:], CallMs: 24 * 3600 * 1000, Generation: generation}})
		return err
	}
	if err := redact(1); err == nil || !strings.Contains(err.Error(), branch.Lost) {
		t.Errorf("a call that knew only the former primary: %v", err)
	}
	must(t, redact(100))
}
