package authority

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"
)

func publicKey(t *testing.T) []byte {
	t.Helper()
	der, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	key, err := ParseKey(der)
	if err != nil {
		t.Fatal(err)
	}
	pub, err := PublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pub
}

func parsed(t *testing.T, der []byte, err error) *x509.Certificate {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func newAuthority(t *testing.T) (*Authority, *x509.Certificate) {
	t.Helper()
	a, err := New()
	if err != nil {
		t.Fatal(err)
	}
	return a, parsed(t, a.Certificate(), nil)
}

func TestMemberCertificate(t *testing.T) {
	a, root := newAuthority(t)
	want := Member{Cluster: [16]byte{1, 2, 15: 3}, Node: 7, Store: 9, CertificateNumber: 2}
	der, err := a.SignMember(publicKey(t), want)
	cert := parsed(t, der, err)
	if got, err := MemberOf(cert, root); err != nil || got != want {
		t.Fatalf("got %v, %v", got, err)
	}
	_, other := newAuthority(t)
	if _, err := MemberOf(cert, other); !errors.Is(err, ErrNotMember) {
		t.Errorf("another authority's certificate: %v", err)
	}
	// Clients that check certificates the usual way must not accept a member as a server: member certificates do not
	// expire.
	pool := x509.NewCertPool()
	pool.AddCert(root)
	if _, err := cert.Verify(x509.VerifyOptions{Roots: pool}); err == nil {
		t.Error("a member certificate passes for a server's")
	}
	if cert.NotAfter.Year() != 9999 {
		t.Errorf("ends at %v", cert.NotAfter)
	}
}

func TestServerCertificate(t *testing.T) {
	a, root := newAuthority(t)
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	der, err := a.SignServer(publicKey(t), []string{"kv.example.net", "127.0.0.1"}, now)
	cert := parsed(t, der, err)
	pool := x509.NewCertPool()
	pool.AddCert(root)
	for _, c := range []struct {
		name string
		at   time.Time
		ok   bool
	}{
		{"kv.example.net", now, true},
		{"127.0.0.1", now.Add(ServerLifetime - time.Minute), true},
		{"127.0.0.1", now.Add(ServerLifetime + time.Minute), false},
		{"other.example.net", now, false},
	} {
		_, err := cert.Verify(x509.VerifyOptions{Roots: pool, DNSName: c.name, CurrentTime: c.at})
		if (err == nil) != c.ok {
			t.Errorf("%s at %v: %v", c.name, c.at, err)
		}
	}
	if _, err := MemberOf(cert, root); !errors.Is(err, ErrNotMember) {
		t.Errorf("a server certificate passes for a member's: %v", err)
	}
	if _, err := a.SignServer(publicKey(t), nil, now); err == nil {
		t.Error("a server certificate without a name")
	}
}

func TestAuthorityComesBack(t *testing.T) {
	a, root := newAuthority(t)
	key, err := a.Key()
	if err != nil {
		t.Fatal(err)
	}
	again, err := Open(a.Certificate(), key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := again.SignMember(publicKey(t), Member{Node: 1, Store: 1})
	if _, err := MemberOf(parsed(t, der, err), root); err != nil {
		t.Error(err)
	}
	stranger, _ := newAuthority(t)
	if _, err := Open(stranger.Certificate(), key); err == nil {
		t.Error("a key was taken with another authority's certificate")
	}
}

// While an authority is replaced, clients that trust either the old one or the new one trust the servers. Afterwards
// the old one is worthless.
func TestReplacedAuthority(t *testing.T) {
	old, oldRoot := newAuthority(t)
	next, nextRoot := newAuthority(t)
	der, err := old.Endorse(next)
	endorsement := parsed(t, der, err)
	der, err = next.SignServer(publicKey(t), []string{"kv.example.net"}, time.Now())
	server := parsed(t, der, err)
	trusted := func(root *x509.Certificate, shown ...*x509.Certificate) bool {
		roots, rest := x509.NewCertPool(), x509.NewCertPool()
		roots.AddCert(root)
		for _, c := range shown {
			rest.AddCert(c)
		}
		_, err := server.Verify(x509.VerifyOptions{Roots: roots, Intermediates: rest, DNSName: "kv.example.net"})
		return err == nil
	}
	if !trusted(oldRoot, nextRoot, endorsement, oldRoot) || !trusted(nextRoot, nextRoot, endorsement, oldRoot) {
		t.Error("not trusted by both")
	}
	if trusted(oldRoot, nextRoot) || !trusted(nextRoot, nextRoot) {
		t.Error("after the end of the old one")
	}
	if _, err := MemberOf(endorsement, oldRoot); !errors.Is(err, ErrNotMember) {
		t.Errorf("an endorsement passes for a member's certificate: %v", err)
	}
}
