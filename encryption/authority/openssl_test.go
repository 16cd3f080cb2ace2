package authority

import (
	"bytes"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// OpenSSL took an endorsement for a self-signed certificate, because its subject and issuer have the same name and it
// had no authority key id.
func TestOpenSSLAcceptsEndorsedServer(t *testing.T) {
	old, oldRoot := newAuthority(t)
	next, nextRoot := newAuthority(t)
	der, err := old.Endorse(next)
	endorsement := parsed(t, der, err)
	if !bytes.Equal(endorsement.AuthorityKeyId, oldRoot.SubjectKeyId) {
		t.Errorf("authority key id %x, want %x", endorsement.AuthorityKeyId, oldRoot.SubjectKeyId)
	}
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("needs the openssl command")
	}
	der, err = next.SignServer(publicKey(t), []string{"kv.example.net"}, time.Now())
	server := pemFile(t, parsed(t, der, err).Raw)
	chain := pemFile(t, endorsement.Raw, oldRoot.Raw)
	for name, root := range map[string][]byte{"old": oldRoot.Raw, "new": nextRoot.Raw} {
		out, err := exec.Command("openssl", "verify", "-purpose", "sslserver",
			"-CAfile", pemFile(t, root), "-untrusted", chain, server).CombinedOutput()
		if err != nil {
			t.Errorf("a client that trusts only the %s authority: %v: %s", name, err, out)
		}
	}
}

// pemFile writes certificates to a new file and returns its path.
func pemFile(t *testing.T, certificates ...[]byte) string {
	t.Helper()
	var text []byte
	for _, der := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	path := filepath.Join(t.TempDir(), "certificates.pem")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
