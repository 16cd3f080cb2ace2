package vault

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
)

func configFor(t *testing.T, address string) Config {
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte("hvs.own\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return Config{Name: "bank", Address: address, TokenFile: path}
}

func mustOpen(t *testing.T, cfg Config) *Service {
	t.Helper()
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Open makes no call, so none of these addresses is contacted.
func TestOpenRefusesBadConfigs(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"there is no default": func(c *Config) { c.Address = "" },
		"in clear":            func(c *Config) { c.Address = "http://vault.invalid" },
		"the name must":       func(c *Config) { c.Name = encryption.KeyfileService },
		"token-file":          func(c *Config) { c.TokenFile = "" },
		"no PEM":              func(c *Config) { c.CAFile = c.TokenFile },
		"mount":               func(c *Config) { c.Mount = "../sys" },
		"twice":               func(c *Config) { c.Grace = time.Minute },
	} {
		cfg := configFor(t, "https://vault.invalid")
		change(&cfg)
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

// Only Vault's own refusal drops keys; failures are repeated. The environment changes no request.
func TestAnswersAreClassified(t *testing.T) {
	t.Setenv("VAULT_TOKEN", "hvs.foreign")
	t.Setenv("VAULT_NAMESPACE", "foreign")
	for _, c := range []struct {
		status, calls int
		body          string
		want          error
	}{
		{403, 1, `{"errors":["permission denied"]}`, encryption.ErrDenied},
		{400, 1, `{"errors":["encryption key not found"]}`, encryption.ErrDenied},
		{400, 1, `{"errors":["cipher: message authentication failed"]}`, encryption.ErrBadBlob},
		{403, 1, `<html>a proxy</html>`, encryption.ErrUnreachable},
		{403, 1, `{"message":"Forbidden"}`, encryption.ErrUnreachable},
		{404, 1, `{"message":"no route"}`, encryption.ErrUnreachable},
		{404, 1, ``, encryption.ErrUnreachable},
		{400, 1, `{"error":"bad request"}`, encryption.ErrUnreachable},
		{404, 1, `{"errors":["no handler for route"]}`, encryption.ErrDenied},
		{200, 1, `{}`, encryption.ErrUnreachable},
		{429, 3, `{"errors":["rate limit quota exceeded"]}`, encryption.ErrUnreachable},
		{503, 3, `{"errors":["Vault is sealed"]}`, encryption.ErrUnreachable},
	} {
		var calls atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if calls.Add(1); r.Header.Get("X-Vault-Token") != "hvs.own" || r.Header.Get("X-Vault-Namespace") != "" {
				t.Errorf("headers %v", r.Header)
			}
			w.WriteHeader(c.status)
			_, _ = fmt.Fprint(w, c.body)
		}))
		s, err := Open(configFor(t, server.URL))
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Unwrap(t.Context(), "vipkv-1", encryption.Wrapped{}, nil)
		if !errors.Is(err, c.want) || int(calls.Load()) != c.calls {
			t.Errorf("%d %s: %v after %d calls", c.status, c.body, err, calls.Load())
		}
		server.Close()
	}
}

// A shred takes a missing key for destroyed and not exportable, so only the transit engine may say that.
func TestOnlyVaultSaysThatAKeyIsMissing(t *testing.T) {
	for _, c := range []struct {
		status  int
		body    string
		missing bool
	}{
		{404, `{"errors":[]}`, true},
		{404, `{"errors":["no handler for route"]}`, false},
		{404, `{"message":"no route"}`, false},
		{404, ``, false},
		{200, `{"message":"welcome"}`, false},
		{204, ``, false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = fmt.Fprint(w, c.body)
		}))
		s := mustOpen(t, configFor(t, server.URL))
		state, _, _ := s.Status(t.Context(), "vipkv-1")
		_, err := s.Exportable(t.Context(), "vipkv-1")
		if (state == encryption.KeyMissing) != c.missing || state == encryption.KeyOK || (err == nil) != c.missing {
			t.Errorf("%d %s: state %d, %v", c.status, c.body, state, err)
		}
		server.Close()
	}
}

// Stored keys are bound to these bytes, so they must never change.
func TestAssociatedDataIsStable(t *testing.T) {
	got := associatedData(map[string]string{"purpose": "tenant-kek", "domain": "8000000000000001", "kek": "1"})
	if want := `{"domain":"8000000000000001","kek":"1","purpose":"tenant-kek"}`; string(got) != want {
		t.Errorf("got %s", got)
	}
}
