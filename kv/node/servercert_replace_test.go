package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/credential"
)

// While the authority is being replaced, a node's chain satisfies the clients of both authorities.
func TestChainDuringAReplacement(t *testing.T) {
	w := newCertWorld(t)
	old := w.signer
	next, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	endorsement, err := old.Endorse(next)
	if err != nil {
		t.Fatal(err)
	}
	ca := activeCA{Authority: next, crossChain: [][]byte{endorsement, old.Certificate()}}
	c := w.start()
	c.signers = func(context.Context) ([][]byte, error) { return ca.chain(), nil }
	c.sign = func(_ context.Context, publicKey []byte, names []string) ([][]byte, error) {
		leaf, err := ca.SignServer(publicKey, names, time.Now())
		return append([][]byte{leaf}, ca.chain()...), err
	}
	if err := c.renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	sent := w.start().current() // as after a restart
	if c.signersChanged(t.Context(), sent) {
		t.Error("the node would ask for a certificate again and again")
	}
	chain, err := x509.ParseCertificates(slices.Concat(sent.Certificate...))
	if err != nil {
		t.Fatal(err)
	}

	for name, trusted := range map[string]*authority.Authority{"old": old, "new": next} {
		root, err := x509.ParseCertificate(trusted.Certificate())
		if err != nil {
			t.Fatal(err)
		}
		t.Run(name+"/SDK", func(t *testing.T) {
			if got := fetchedAuthority(t, c, root); !got.Equal(root) {
				t.Error("Client.Authority does not return the authority's self-signed certificate")
			}
		})
		// The SDK of release 0.3.0 takes the first certificate with the key that its credential names as the root.
		t.Run(name+"/0.3.0", func(t *testing.T) {
			o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: "a.example"}
			o.Roots.AddCert(chain[slices.IndexFunc(chain, func(c *x509.Certificate) bool {
				return credential.Fingerprint(c) == credential.Fingerprint(root)
			})])
			for _, c := range chain[1:] {
				o.Intermediates.AddCert(c)
			}
			if _, err := chain[0].Verify(o); err != nil {
				t.Error(err)
			}
		})
		t.Run(name+"/OpenSSL", func(t *testing.T) {
			if _, err := exec.LookPath("openssl"); err != nil {
				t.Skip("needs the openssl command")
			}
			out, err := exec.Command("openssl", "verify", "-purpose", "sslserver", "-CAfile", certificateFile(t, root),
				"-untrusted", certificateFile(t, chain[1:]...), certificateFile(t, chain[0])).CombinedOutput()
			if err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

// fetchedAuthority returns what Client.Authority gets from a node, with a credential that names root.
func fetchedAuthority(t *testing.T, c *serverCertificate, root *x509.Certificate) *x509.Certificate {
	t.Helper()
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{*c.current()}}
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	parts := credential.Parts{KeyID: strings.Repeat("k", credential.KeyIDLength), Secret: strings.Repeat("s", credential.SecretLength),
		Authority: credential.Fingerprint(root)}
	cl, err := client.Open(t.Context(), client.Options{Endpoints: []string{server.Listener.Addr().String()}, Credential: parts.Text()})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	got, err := cl.Authority(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// certificateFile writes certificates to a new file in PEM form, and returns its path.
func certificateFile(t *testing.T, certificates ...*x509.Certificate) string {
	t.Helper()
	var text []byte
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	path := filepath.Join(t.TempDir(), "certificates.pem")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
