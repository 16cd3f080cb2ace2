package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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
		if code, _, errs := vipkv(t, "", strings.Fields("kubernetes "+line)...); code != exitUsage || !strings.Contains(errs, says) {
			t.Errorf("%s: exit %d, %s", line, code, errs)
		}
	}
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
		"healthz": {exitOK, "healthz passes"},
		"votez":   {exitUnavailable, "votez fails: catching up"},
		"readyz":  {exitUnavailable, "is not that of a node"},
		"metrics": {exitUsage, "unknown probe"},
	} {
		code, out, errs := vipkv(t, "", "node", "probe", probe, "--http", server.Listener.Addr().String())
		if code != want.code || !strings.Contains(out+errs, want.says) {
			t.Errorf("%s: exit %d, %s%s", probe, code, out, errs)
		}
	}
}
