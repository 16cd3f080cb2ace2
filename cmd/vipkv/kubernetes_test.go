package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
)

func TestKubernetesUsage(t *testing.T) {
	for line, says := range map[string]string{
		"prepare --pods kv=3":                               "--release is missing",
		"prepare --release kv --pods kv=3":                  "this is no pod",
		"finish --release kv":                               "--pods has no pod for the StatefulSet kv",
		"finish --release kv --pods other=3":                "--pods has no pod for the StatefulSet kv",
		"await-stop --release kv --wait 0s":                 "--wait must be positive",
		"start --release kv --data x --keyfile k --init":    "not for a pod of the chart",
		"start --release kv --data x --keyfile k --names a": "this is no pod",
	} {
		if code, _, errs := vipkv(t, "", strings.Fields("kubernetes "+line)...); code != cli.ExitUsage || !strings.Contains(errs, says) {
			t.Errorf("%s: exit %d, %s", line, code, errs)
		}
	}
}

func TestKubernetesStartReplacesALostCredential(t *testing.T) {
	data := filepath.Join(t.TempDir(), "store")
	start := func(says string) {
		t.Helper()
		code, _, errs := vipkv(t, "", "kubernetes", "start", "--release=kv", "--data", data, "--keyfile=k", "--admin-credential-out=c")
		if code != cli.ExitUsage || !strings.Contains(errs, says) {
			t.Errorf("exit %d, %s; want %q", code, errs, says)
		}
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	start("only for a pod that belongs to a cluster")

	dir := identity.DirFor(data)
	pending, err := dir.EnsurePending()
	check(err)
	public, err := authority.PublicKey(pending.Key)
	check(err)
	signer, err := authority.New()
	check(err)
	certificate, err := signer.SignMember(public, authority.Member{Cluster: [16]byte{1}, Node: 1, Store: 1, CertificateNumber: 1})
	check(err)
	_, err = dir.Certify(certificate, signer.Certificate())
	check(err)
	check(dir.Confirm())
	start("this is no pod") // the flag has passed
}

func TestNodeProbe(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/healthz":
			fmt.Fprint(w, `{"status": "ok"}`)
		case "/votez":
			http.Error(w, `{"status": "unavailable", "reason": "catching up"}`, http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	for probe, want := range map[string]struct {
		code int
		says string
	}{
		"healthz": {cli.ExitOK, "healthz passes"},
		"votez":   {cli.ExitUnavailable, "votez fails: catching up"},
		"readyz":  {cli.ExitUnavailable, "is not that of a node"},
		"metrics": {cli.ExitUsage, "unknown probe"},
	} {
		code, out, errs := vipkv(t, "", "node", "probe", probe, "--http", server.Listener.Addr().String())
		if code != want.code || !strings.Contains(out+errs, want.says) {
			t.Errorf("%s: exit %d, %s%s", probe, code, out, errs)
		}
	}
}
