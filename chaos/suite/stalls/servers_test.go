package stalls

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption/vault"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/txn/fair"
)

// serve starts a server on loopback, with a valve before each answer.
func serve(t *testing.T, answers *valve, h http.HandlerFunc) (url string) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answers.pass()
		h(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestTraceCollector(t *testing.T) {
	t.Parallel()
	var answers valve
	defer answers.open()
	url := serve(t, &answers, func(http.ResponseWriter, *http.Request) {})
	w := newWorld(t, 3, promptReal, func(_ int, cfg *node.Config) { cfg.OTLPEndpoint, cfg.RunQueueDelay = url, fair.RunQueue() })
	for mode, delay := range delays() {
		w.unaffectedBy("the collector "+mode, 12*time.Second, func() (end func()) {
			answers.close(delay)
			return func() { w.persist(answers.requireMet); answers.open() }
		})
	}
}

// transit answers like Vault's transit engine, but wraps a key by returning it. chaos/suite/custody tests the real one.
func transit(w http.ResponseWriter, r *http.Request) {
	var req struct{ Plaintext, Ciphertext string }
	_ = json.NewDecoder(r.Body).Decode(&req) // some requests have no body
	_ = json.NewEncoder(w).Encode(map[string]any{"data": map[string]any{"ttl": 0, "latest_version": 1, "key_version": 1,
		"ciphertext": "vault:v1:" + req.Plaintext, "plaintext": strings.TrimPrefix(req.Ciphertext, "vault:v1:")}})
}

// A busy tenant whose keys the nodes have unwrapped does not need Vault, although they go on checking those keys.
func TestVault(t *testing.T) {
	t.Parallel()
	var answers valve
	defer answers.open()
	token := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(token, []byte("token"), 0o600))
	v := vault.Config{Name: "vault", Address: serve(t, &answers, transit), TokenFile: token, CheckEvery: 8 * time.Second}
	w := newWorld(t, 3, promptReal, func(_ int, cfg *node.Config) { cfg.Vaults, cfg.RunQueueDelay = []vault.Config{v}, fair.RunQueue() })
	_, credential, err := w.admin.CreateTenantUnder(t.Context(), "bank", v.Name)
	must(t, err)
	bank := w.acme.WithCredential(credential)
	w.calls["a tenant under Vault"] = func(ctx context.Context) error { return putAndGet(ctx, bank, []byte("k")) }
	last := sure(w.Ranges(t.Context()))(t)
	for n := range uint64(3) { // each node unwraps the keys
		w.persist(func() error {
			return errors.Join(w.admin.TransferLeader(t.Context(), last[len(last)-1].Id, n+1), putAndGet(t.Context(), bank, []byte("k")))
		})
	}

	// After a failed check, no call waits for the next one. So a repeated outage begins only when a check has succeeded again.
	during := func(outage string, length time.Duration, begin func() (end func())) {
		var pause time.Duration
		w.unaffectedBy(outage, length, func() (end func()) {
			w.offer(pause, 0, w.supervise)
			pause = 2 * v.CheckEvery
			return begin()
		})
	}
	// Reading a named pipe hangs while its writer is silent, as reading from a lost network file system does. This comes first,
	// while no check has failed.
	during("the token file hangs", 22*time.Second, func() (end func()) {
		must(t, syscall.Mkfifo(token+".pipe", 0o600))
		writer := sure(os.OpenFile(token+".pipe", os.O_RDWR, 0))(t)
		must(t, os.Rename(token+".pipe", token))
		return func() {
			must(t, errors.Join(os.Remove(token), os.WriteFile(token, []byte("token"), 0o600), writer.Close()))
		}
	})
	for mode, delay := range delays() {
		during("Vault "+mode, 18*time.Second, func() (end func()) {
			answers.close(delay)
			return func() { w.persist(answers.requireMet); answers.open() }
		})
	}
}
