//go:build integration

package custody

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/vault"
)

// open returns the server as a node sees it.
func (v *server) open(tokenFile string) *vault.Service {
	s, err := vault.Open(vault.Config{Name: "bank", Address: v.Address(), TokenFile: tokenFile, CheckEvery: checkEvery})
	must(v.t, err)
	return s
}

// newToken creates a token, and returns it with a file that holds it.
func (v *server) newToken(req api.TokenCreateRequest) (token, file string) {
	req.Policies, file = []string{"vipkv"}, filepath.Join(v.t.TempDir(), "token")
	secret, err := v.Auth().Token().Create(&req)
	must(v.t, err)
	must(v.t, os.WriteFile(file, []byte(secret.Auth.ClientToken), 0o600))
	return secret.Auth.ClientToken, file
}

func (v *server) write(path string, data map[string]any) {
	v.t.Helper()
	_, err := v.Logical().Write(path, data)
	must(v.t, err)
}

// With the shipped policy less "delete", no call of the nodes' token ends or leaks a key.
func TestIntegrationThePolicyProtectsKeys(t *testing.T) {
	v, ctx := newServer(t), t.Context()
	v.setPolicy(strings.NewReplacer(`, "delete"`, ""))
	token, file := v.newToken(api.TokenCreateRequest{})
	s := v.open(file)
	keys, err := encryption.NewExternalKeys(ctx, s, time.Now())
	must(t, err)
	name := keys.Keks[0].KeyName
	v.write("transit/keys/"+name+"/rotate", nil)
	node, err := v.Clone()
	must(t, err)
	node.SetToken(token)
	for _, call := range []struct {
		path string
		data map[string]any
	}{
		{"keys/" + name + "/config", map[string]any{"min_decryption_version": 2}},
		{"keys/" + name + "/config", map[string]any{"deletion_allowed": true, "min_encryption_version": 2}},
		{"keys/" + name + "/config", map[string]any{"exportable": true}},
		{"keys/" + name + "/config", map[string]any{"allow_plaintext_backup": true}},
		{"keys/" + name + "/trim", map[string]any{"min_available_version": 2}},
		{"keys/vipkv-new", map[string]any{"type": "aes256-gcm96", "exportable": true}},
		{"encrypt/vipkv-new", map[string]any{"plaintext": "a2V5"}},
	} {
		if _, err := node.Logical().Write("transit/"+call.path, call.data); err == nil || !strings.Contains(err.Error(), "permission denied") {
			t.Errorf("%v: %v", call, err)
		}
	}
	if err := s.DestroyKey(ctx, name); !errors.Is(err, encryption.ErrDenied) {
		t.Errorf("destroy: %v", err)
	}
	d, err := encryption.Unlock(ctx, s, keys, encryption.Options{})
	must(t, err)
	d.Close()

	v.setPolicy(strings.NewReplacer())
	must(t, s.DestroyKey(ctx, name))
	if state, _, err := s.Status(ctx, name); state != encryption.KeyMissing {
		t.Errorf("after the deletion: state %d, %v", state, err)
	}
}

// The metrics show a token's maximum lifetime, wherever Vault has it from. Finding it out leaves the token's TTL as it is.
func TestIntegrationTheEndOfATokenIsKnown(t *testing.T) {
	v := newServer(t)
	const day = 24 * 3600
	for what, c := range map[string]struct {
		req  api.TokenCreateRequest
		want float64
	}{
		"the server's maximum":    {api.TokenCreateRequest{TTL: "1h"}, 32 * day},
		"its own maximum":         {api.TokenCreateRequest{TTL: "1h", ExplicitMaxTTL: "48h"}, 2 * day},
		"periodic with a maximum": {api.TokenCreateRequest{Period: "1h", ExplicitMaxTTL: "72h"}, 3 * day},
		"not renewable":           {api.TokenCreateRequest{TTL: "1h", Renewable: new(false)}, 3600},
		"batch":                   {api.TokenCreateRequest{TTL: "1h", Type: "batch"}, 3600},
	} {
		token, file := v.newToken(c.req)
		s, registry := v.open(file), prometheus.NewRegistry()
		s.RegisterMetrics(registry)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx, slog.New(slog.DiscardHandler)) }()
		await(t, what, func() error {
			families, err := registry.Gather()
			for _, f := range families {
				got := f.Metric[0].GetGauge().GetValue()
				if strings.Contains(f.GetName(), "_token_") && math.Abs(got-c.want) > patience.Seconds() {
					err = fmt.Errorf("%s is %v, want %v", f.GetName(), got, c.want)
				}
			}
			return err
		})
		stop()
		must(t, <-done)
		described, err := v.Auth().Token().Lookup(token)
		must(t, err)
		if ttl, err := described.TokenTTL(); err != nil || ttl > time.Hour {
			t.Errorf("%s: the TTL is now %v, %v", what, ttl, err)
		}
	}

	token, file := v.newToken(api.TokenCreateRequest{NoDefaultPolicy: true})
	must(t, v.open(file).Check(t.Context()))
	must(t, v.Auth().Token().RevokeTree(token))
	if err := v.open(file).Check(t.Context()); !errors.Is(err, encryption.ErrDenied) {
		t.Errorf("a revoked token: %v", err)
	}
}

func TestIntegrationVaultWithAPrivateCA(t *testing.T) {
	addrs, err := proc.FreeAddresses(1)
	must(t, err)
	binary, err := exec.LookPath("vault")
	must(t, err)
	dir := t.TempDir()
	config, token := filepath.Join(dir, "vault.hcl"), filepath.Join(dir, "token")
	must(t, errors.Join(os.WriteFile(config, []byte("disable_clustering = true\n"), 0o600), os.WriteFile(token, []byte("root"), 0o600)))
	cfg := vault.Config{Name: "bank", Address: "https://" + addrs[0], TokenFile: token, CAFile: filepath.Join(dir, "vault-ca.pem")}
	trusting, err := vault.Open(cfg) // before the CA exists
	must(t, err)
	p, err := proc.Spec{Binary: binary, Log: filepath.Join(dir, "log"), Args: []string{"server", "-config", config, "-dev-tls",
		"-dev-tls-cert-dir", dir, "-dev-root-token-id", "root", "-dev-no-store-token", "-dev-listen-address", addrs[0]}}.Start()
	must(t, err)
	t.Cleanup(func() { must(t, p.Kill()) })
	await(t, "Vault answers", func() error { return trusting.Check(t.Context()) })

	cfg.CAFile = ""
	other, err := vault.Open(cfg)
	must(t, err)
	if err := other.Check(t.Context()); !errors.Is(err, encryption.ErrUnreachable) || !strings.Contains(err.Error(), "ca-file") {
		t.Errorf("without the CA: %v", err)
	}
}

func TestIntegrationVaultFaults(t *testing.T) {
	binary := proctest.Build(t)
	t.Run("status", func(t *testing.T) { t.Parallel(); testStatus(t, newWorld(t, binary, 3)) })
	t.Run("keys", func(t *testing.T) { t.Parallel(); testEndedKeys(t, newWorld(t, binary, 1)) })
}

// transitKey returns the name of a tenant's key in Vault.
func (w *world) transitKey(tenant string) string {
	return regexp.MustCompile(`vipkv-[0-9a-f-]+`).FindString(w.run("tenant", "key", "show", tenant))
}

// awaitProblem waits until a command exits with 12, and prints a text.
func (w *world) awaitProblem(text string, args ...string) {
	w.t.Helper()
	await(w.t, args[0]+" names the problem", func() error {
		_, err := w.try(args...)
		if err == nil || !strings.Contains(err.Error(), "exit status 12") || !strings.Contains(err.Error(), text) {
			return errors.Join(fmt.Errorf("want %q", text), err)
		}
		return nil
	})
}

// A node starts without its token. The status and doctor name that, and a sealed Vault, though no tenant is busy.
func testStatus(t *testing.T, w *world) {
	acme, plain := w.create("acme", "bank"), w.create("plain", "keyfile")
	healthy := func() error { _, err := w.try("status"); return err }
	token := filepath.Join(w.vault.dir, "token")
	must(t, os.Rename(token, token+".later")) // the other nodes keep it in memory
	must(t, w.Stop(3))
	must(t, w.Start(3))
	w.awaitProblem(`node 3 cannot use the Vault "bank"`, "status", "--endpoints", w.Endpoint(1))
	w.awaitProblem("token-file", "doctor")
	config := filepath.Join(w.dir, "vipkv.yaml")
	must(t, os.WriteFile(config, fmt.Appendf(nil, "data: %s\nkeyfile: %s\nkey-services: %s\n", w.DataDir(3), w.Keyfile(), w.services), 0o600))
	w.awaitProblem(`key services: this machine cannot use the Vault "bank"`, "doctor", "--config", config)
	third := plain.at(t, w.Endpoint(3))
	await(t, "the node serves", func() error { return third.read(t) })
	must(t, os.Rename(token+".later", token))
	await(t, "the token is picked up", healthy)

	must(t, w.vault.Sys().Seal())
	w.awaitProblem("the nodes [1 2 3] cannot use", "status")
	w.awaitProblem("Vault is sealed", "doctor")
	_, err := w.vault.Sys().Unseal(w.vault.unsealKey)
	must(t, err)
	await(t, "Vault is back", healthy)
	await(t, "acme is served", func() error { return acme.read(t) })
}

// When Vault's owner ends a key in one of three ways, its tenant is refused, and the log says why.
func testEndedKeys(t *testing.T, w *world) {
	w.vault.setPolicy(strings.NewReplacer(`["update"]`, `["create", "update"]`)) // so that encrypt makes missing keys
	create := func(name string) (tenant, string) {
		a := w.create(name, "bank")
		return a, "transit/keys/" + w.transitKey(name)
	}
	remove := func(key string) {
		w.vault.write(key+"/config", map[string]any{"deletion_allowed": true})
		_, err := w.vault.Logical().Delete(key)
		must(t, err)
	}
	deleted, key := create("deleted")
	remove(key)
	w.fails("not found", "tenant", "key", "rotate", "deleted")
	if left, err := w.vault.Logical().Read(key); left != nil || err != nil {
		t.Errorf("the failed rotation has left a key: %v, %v", left, err)
	}
	deleted.awaitRefusal(t, "denies")

	remade, key := create("remade")
	remove(key)
	w.vault.write(key, nil)
	time.Sleep(2 * checkEvery)
	if err := remade.read(t); err == nil || !strings.Contains(err.Error(), "key is not available") {
		t.Errorf("two checks after the key was made anew: %v", err)
	}

	retired, key := create("retired")
	w.vault.write(key+"/rotate", nil)
	w.vault.write(key+"/config", map[string]any{"min_decryption_version": 2})
	retired.awaitRefusal(t, "denies")
	await(t, "the reason is logged", func() error {
		if logs := proc.Logs(w.dir); !strings.Contains(logs, "too old") {
			return errors.New(logs)
		}
		return nil
	})
}
