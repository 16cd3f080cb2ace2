package vault

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/input"
)

// HTTP/2 sends all calls over one connection. If that is silent for pingAfter, and then answers no ping within
// pingTimeout, it is replaced.
const pingAfter, pingTimeout = 3 * time.Second, 2 * time.Second

// errNoCertificate means that CAFile has other content than certificates.
var errNoCertificate = errors.New("holds no PEM certificate")

// Config describes one Vault. Nothing is taken from the environment, but Vault's library makes Open fail if a
// variable VAULT_* has a bad value. So a program should remove these variables first.
type Config struct {
	// Name is stored with each key that this Vault wraps: 1 to 63 of a-z 0-9 _ -. Required.
	Name string
	// Address is the server's URL. http is allowed for loopback only. Required: there is no default.
	Address string
	// TokenFile holds the token. It is read for each call, so Vault Agent may replace it. Required.
	TokenFile string
	// CAFile holds the authorities of the server's certificate, as PEM. It is read for each connection.
	// Default: the system's.
	CAFile string
	// Mount is the path of the transit engine. Default: "transit".
	Mount string
	// Namespace is for Vault Enterprise. Default: none.
	Namespace string
	// CheckEvery is how often a key in use is unwrapped again, which notices a denial. Default: 1 minute.
	CheckEvery time.Duration
	// Grace is how long an unwrapped key is used while Vault cannot be reached. It counts from the last successful
	// check, and is at least twice CheckEvery. Default: 1 hour.
	Grace time.Duration
}

func (c Config) withDefaults() Config {
	c.Mount = cmp.Or(strings.Trim(c.Mount, "/"), "transit")
	c.CheckEvery, c.Grace = cmp.Or(c.CheckEvery, time.Minute), cmp.Or(c.Grace, time.Hour)
	return c
}

func (c Config) validate() error {
	const word = "abcdefghijklmnopqrstuvwxyz0123456789_-"
	switch {
	case c.Name == "" || len(c.Name) > 63 || strings.Trim(c.Name, word) != "" || c.Name == encryption.KeyfileService:
		return errors.New(`the name must be 1 to 63 of a-z 0-9 _ -, and not "keyfile"`)
	case c.TokenFile == "":
		return errors.New("token-file is missing")
	case strings.Trim(strings.ToLower(c.Mount), word+"/") != "":
		return errors.New("mount must consist of letters, digits and _ - /")
	case c.CheckEvery < 100*time.Millisecond:
		return errors.New("check-every must be at least 100ms")
	case c.Grace/2 < c.CheckEvery:
		return fmt.Errorf("grace (%v) must be at least twice check-every (%v)", c.Grace, c.CheckEvery)
	}
	u, err := url.Parse(c.Address)
	if err != nil || u.Hostname() == "" || u.User != nil || u.RawQuery != "" || u.Scheme != "https" && u.Scheme != "http" {
		return errors.New("address must be a URL such as https://vault.example.com:8200; there is no default")
	}
	if u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return errors.New("address must begin with https://, unless the server is on this machine: keys would travel in clear")
	}
	return nil
}

// authorities reads CAFile. The pool is nil for the system's authorities.
func (c Config) authorities() (*x509.CertPool, error) {
	if c.CAFile == "" {
		return nil, nil
	}
	pem, err := input.ReadFile(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ca-file: %w", err)
	}
	pool := x509.NewCertPool()
	if len(pem) == 0 {
		return nil, fmt.Errorf("ca-file %s is empty", c.CAFile)
	} else if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("ca-file %s %w", c.CAFile, errNoCertificate)
	}
	return pool, nil
}

// dialTLS connects with the authorities that CAFile has now.
func (c Config) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	roots, err := c.authorities()
	if err != nil {
		return nil, err
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: callTimeout},
		Config: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, NextProtos: []string{"h2", "http/1.1"}}}
	conn, err := dialer.DialContext(ctx, network, address)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		err = fmt.Errorf("%w; put the certificate of Vault's CA into ca-file", err)
	}
	return conn, err
}

// httpClient returns a client that uses no proxy. It leaves redirects to Vault's library, which refuses one to http.
func (c Config) httpClient() *http.Client {
	return &http.Client{
		Transport: &http.Transport{DialTLSContext: c.dialTLS, DialContext: (&net.Dialer{Timeout: callTimeout}).DialContext,
			ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout},
			MaxConnsPerHost: 64, MaxIdleConnsPerHost: 8, IdleConnTimeout: 90 * time.Second},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
