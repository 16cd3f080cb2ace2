// Package vault wraps tenants' key-encryption keys with the transit engine of HashiCorp Vault. Each tenant has a
// transit key of its own, which never leaves Vault. Values are not sent to Vault.
//
// Vault's client repeats a call twice after a broken connection, a rate limit (429), a stale standby (412) or a
// server's error (5xx), and follows a standby's redirect. What still fails is encryption.ErrUnreachable, as is a sealed
// Vault, an answer that is not Vault's, and a token or CA file that cannot be read. A refused token, a missing key and a
// missing mount are encryption.ErrDenied.
//
// Service.Run renews the token, and notices an outage even while no tenant needs a key.
//
// To test: go test ./encryption/vault; with a real Vault, go test -tags integration ./chaos/suite/custody.
package vault

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/encryption"
)

const (
	// callTimeout bounds a call with its retries. It is below the time that a keyring allows for a load.
	callTimeout = 4 * time.Second
	// answerBytesMax bounds an answer. The largest is a key's description, which has a line for each version.
	answerBytesMax = 16 << 20
)

// errNoKey is part of an encryption.ErrDenied if the transit engine says that it has no such key.
var errNoKey = errors.New("the key does not exist")

// errNotFound is part of an encryption.ErrDenied if Vault says that a valid path has no object.
var errNotFound = errors.New("not found")

// Service is one Vault. It implements encryption.External and encryption.Monitored, and is safe for concurrent use.
type Service struct {
	cfg    Config
	http   *http.Client
	client *api.Client
	// unwraps counts the calls of Unwrap by outcome.
	unwraps *prometheus.CounterVec
	health  atomic.Pointer[health] // never nil; only Run replaces it

	readMu sync.Mutex
	read   *tokenRead // the one in progress, or nil
}

// Open checks a configuration. It does not call Vault, and the token and CA files may appear later, so a node starts
// without Vault and without Vault Agent.
func Open(cfg Config) (*Service, error) {
	s := &Service{cfg: cfg.withDefaults(), unwraps: newUnwraps(cfg.Name)}
	s.health.Store(new(health))
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("key service %q: %w", cfg.Name, err)
	}
	return s, nil
}

func (s *Service) open() (err error) {
	if err := s.cfg.validate(); err != nil {
		return err
	}
	if _, err := s.cfg.authorities(); errors.Is(err, errNoCertificate) {
		return err
	}
	s.http = s.cfg.httpClient()
	// The client has no Timeout: it would end a raw call before the body is read. send has the limit.
	s.client, err = api.NewClient(&api.Config{Address: s.cfg.Address, HttpClient: s.http,
		MaxRetries: 2, MinRetryWait: 100 * time.Millisecond, MaxRetryWait: 400 * time.Millisecond})
	if err != nil {
		return err
	}
	// NewClient has read headers, a namespace and a token from the environment. These calls replace them.
	s.client.SetHeaders(http.Header{api.RequestHeaderName: {"true"}})
	s.client.SetWrappingLookupFunc(func(_, _ string) string { return "" })
	s.client.ClearToken()
	if s.cfg.Namespace != "" {
		s.client.SetNamespace(s.cfg.Namespace)
	}
	return nil
}

// CheckFiles returns an error if the token file or the CA file cannot be used now.
func (s *Service) CheckFiles() error {
	_, err := s.cfg.authorities()
	return cmp.Or(s.readToken(), err)
}

// OpenAll opens several Vaults, and joins them with the keyfile.
func OpenAll(keyfile encryption.KeyService, configs []Config) (*encryption.Services, []*Service, error) {
	all := &encryption.Services{KeyService: keyfile, External: map[string]encryption.External{}}
	var vaults []*Service
	for _, cfg := range configs {
		if all.External[cfg.Name] != nil {
			return nil, nil, fmt.Errorf("two key services are named %q", cfg.Name)
		}
		s, err := Open(cfg)
		if err != nil {
			return nil, nil, err
		}
		all.External[cfg.Name], vaults = s, append(vaults, s)
	}
	return all, vaults, nil
}

// Name implements encryption.KeyService.
func (s *Service) Name() string { return s.cfg.Name }

// Address implements encryption.External.
func (s *Service) Address() string {
	return strings.TrimSuffix(s.cfg.Address, "/") + "/v1/" + strings.TrimPrefix(s.cfg.Namespace+"/"+s.cfg.Mount, "/")
}

// Lifetimes implements encryption.External.
func (s *Service) Lifetimes() (checkEvery, grace time.Duration) { return s.cfg.CheckEvery, s.cfg.Grace }

// call sends a request about the key ref to the transit engine, and returns the data of the answer. route has %s in
// place of the key's name.
func (s *Service) call(ctx context.Context, method, route, ref string, body map[string]any) (map[string]any, error) {
	// The name may come from a backup, and must not lead to another path.
	if ref == "" || strings.Trim(ref, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return nil, fmt.Errorf("%w: %q is not the name of a transit key", encryption.ErrBadBlob, ref)
	}
	secret, err := s.send(ctx, method, s.cfg.Mount+"/"+fmt.Sprintf(route, ref), body)
	if secret == nil {
		return nil, err
	}
	return secret.Data, nil
}

// send sends a request to Vault. The answer is nil if it has no body. send uses the library's raw calls, because the
// others take any 404, also that of a proxy, for Vault's word that an object does not exist.
func (s *Service) send(ctx context.Context, method, path string, body map[string]any) (*api.Secret, error) {
	// While the file is being replaced, or hangs, the previous token is used.
	if err := s.refreshToken(); err != nil && s.client.Token() == "" {
		return nil, s.classify(path, err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var resp *api.Response
	var err error
	switch method {
	case http.MethodGet:
		resp, err = s.client.Logical().ReadRawWithContext(ctx, path)
	case http.MethodDelete:
		resp, err = s.client.Logical().DeleteRawWithContext(ctx, path)
	default:
		encoded, _ := json.Marshal(body) // never fails for strings, bytes and numbers
		resp, err = s.client.Logical().WriteRawWithContext(ctx, path, encoded)
	}
	if resp != nil {
		defer resp.Body.Close()
	}
	var secret *api.Secret
	if err == nil {
		secret, err = api.ParseSecret(io.LimitReader(resp.Body, answerBytesMax))
	}
	if err == nil {
		return secret, nil
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.http.CloseIdleConnections() // they may be silent too, and HTTP/1.1 has no pings
	}
	return nil, s.classify(path, err)
}

// classify converts an error of Vault's client into one of encryption.KeyService.
func (s *Service) classify(path string, err error) error {
	var answer *api.ResponseError
	if !errors.As(err, &answer) {
		return fmt.Errorf("%w: %s: %v", encryption.ErrUnreachable, s.cfg.Name, err)
	}
	text := strings.Join(strings.Fields(strings.Join(answer.Errors, "; ")), " ")
	class := encryption.ErrUnreachable
	switch status := answer.StatusCode; {
	case answer.RawError, answer.Errors == nil: // each error of Vault has the list "errors", even if that is empty
		text = http.StatusText(status) + "; the answer is not Vault's, so check the proxies before it"
	case status == http.StatusNotFound && text == "":
		class, text = fmt.Errorf("%w: %w", encryption.ErrDenied, errNotFound), http.StatusText(status)
	case status == http.StatusBadRequest && strings.Contains(text, "encryption key not found"):
		class = fmt.Errorf("%w: %w", encryption.ErrDenied, errNoKey)
	case status == http.StatusForbidden, status == http.StatusNotFound,
		status == http.StatusBadRequest && strings.Contains(text, "disallowed by policy"):
		class = encryption.ErrDenied
	case status == http.StatusBadRequest:
		class = encryption.ErrBadBlob
	}
	return fmt.Errorf("%w: %s answers %d to %s: %s", class, s.cfg.Name, answer.StatusCode, path, text)
}

// readKey returns the description of a transit key, or nil if the transit engine has no such key.
func (s *Service) readKey(ctx context.Context, ref string) (map[string]any, error) {
	key, err := s.call(ctx, http.MethodGet, "keys/%s", ref, nil)
	switch {
	case errors.Is(err, errNotFound):
		return nil, nil
	case err == nil && key["latest_version"] == nil:
		return nil, s.notTransit()
	}
	return key, err
}

// Status implements encryption.KeyService.
func (s *Service) Status(ctx context.Context, ref string) (encryption.KeyState, string, error) {
	key, err := s.readKey(ctx, ref)
	switch {
	case errors.Is(err, encryption.ErrDenied):
		return encryption.KeyDisabled, "", nil
	case err != nil:
		return 0, "", err
	case key == nil:
		return encryption.KeyMissing, "", nil
	}
	return encryption.KeyOK, fmt.Sprint("v", key["latest_version"]), nil
}

// Wrap implements encryption.KeyService.
func (s *Service) Wrap(ctx context.Context, ref string, plain []byte, ec map[string]string) ([]byte, string, error) {
	data, err := s.call(ctx, http.MethodPut, "encrypt/%s", ref,
		map[string]any{"plaintext": plain, "associated_data": associatedData(ec)})
	if err != nil {
		return nil, "", err
	}
	ciphertext, _ := data["ciphertext"].(string)
	if ciphertext == "" {
		return nil, "", s.notTransit()
	}
	return []byte(ciphertext), fmt.Sprint("v", data["key_version"]), nil
}

// Unwrap implements encryption.KeyService.
func (s *Service) Unwrap(ctx context.Context, ref string, w encryption.Wrapped, ec map[string]string) ([]byte, error) {
	plain, err := s.decrypt(ctx, ref, w, ec)
	s.unwraps.WithLabelValues(outcomeOf(err)).Inc()
	return plain, err
}

func (s *Service) decrypt(ctx context.Context, ref string, w encryption.Wrapped, ec map[string]string) ([]byte, error) {
	data, err := s.call(ctx, http.MethodPut, "decrypt/%s", ref,
		map[string]any{"ciphertext": string(w.Blob), "associated_data": associatedData(ec)})
	if err != nil {
		return nil, err
	}
	text, _ := data["plaintext"].(string)
	plain, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(plain) == 0 {
		return nil, s.notTransit()
	}
	return plain, nil
}

func (s *Service) notTransit() error {
	return fmt.Errorf("%w: %s does not answer as a transit engine", encryption.ErrUnreachable, s.Address())
}

// associatedData encodes an encryption context as a JSON object with sorted names.
func associatedData(ec map[string]string) []byte {
	b, _ := json.Marshal(ec) // never fails for strings
	return b
}

// CreateKey implements encryption.External.
func (s *Service) CreateKey(ctx context.Context, ref string) error {
	_, err := s.call(ctx, http.MethodPut, "keys/%s", ref, map[string]any{"type": "aes256-gcm96"})
	return err
}

// Exportable implements encryption.External.
func (s *Service) Exportable(ctx context.Context, ref string) (bool, error) {
	key, err := s.readKey(ctx, ref)
	return key["exportable"] == true || key["allow_plaintext_backup"] == true, err
}

// DestroyKey implements encryption.External.
func (s *Service) DestroyKey(ctx context.Context, ref string) error {
	if s.isGone(ctx, ref) {
		return nil
	}
	if _, err := s.call(ctx, http.MethodPut, "keys/%s/config", ref, map[string]any{"deletion_allowed": true}); err != nil {
		return err
	}
	_, err := s.call(ctx, http.MethodDelete, "keys/%s", ref, nil)
	if s.isGone(ctx, ref) { // also after an error: a repeated attempt fails if the first has deleted the key
		return nil
	}
	if err == nil {
		err = fmt.Errorf("%w: %s has not confirmed that the key %s is gone", encryption.ErrUnreachable, s.cfg.Name, ref)
	}
	return err
}

// isGone reports whether the transit engine refuses to decrypt because it has no such key. A read of the key would not
// prove that, because another kind of engine gives the same 404.
func (s *Service) isGone(ctx context.Context, ref string) bool {
	_, err := s.decrypt(ctx, ref, encryption.Wrapped{Blob: []byte("vault:v1:")}, nil)
	return errors.Is(err, errNoKey)
}
