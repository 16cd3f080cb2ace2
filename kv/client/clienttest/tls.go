package clienttest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// signer is the cluster's certificate authority. For simplicity, the authority and all servers share one key.
type signer struct {
	key  *ecdsa.PrivateKey
	root *x509.Certificate // the authority's certificate
	leaf *tls.Certificate  // the certificate that all servers present
}

func newSigner(tb testing.TB) *signer {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	s := &signer{key: key}
	template := &x509.Certificate{SerialNumber: big.NewInt(1),
		Subject:   pkix.Name{CommonName: "authority"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	s.root = s.sign(tb, template, template)
	s.certify(tb, nil)
	return s
}

func (s *signer) sign(tb testing.TB, template, parent *x509.Certificate) *x509.Certificate {
	tb.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, parent, s.key.Public(), s.key)
	if err != nil {
		tb.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		tb.Fatal(err)
	}
	return cert
}

// certify makes the servers' certificate, for loopback. If change is not nil, it is called to edit the certificate
// before signing, for example to make it invalid.
func (s *signer) certify(tb testing.TB, change func(*x509.Certificate)) {
	tb.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if change != nil {
		change(template)
	}
	leaf := s.sign(tb, template, s.root)
	chain := [][]byte{leaf.Raw, s.root.Raw}
	s.leaf = &tls.Certificate{Certificate: chain, PrivateKey: s.key, Leaf: leaf}
}

// Certify issues a new certificate, which all nodes present from the next handshake on. If change is not nil, it is
// called to edit the certificate before signing, for example to make it invalid.
func (c *Cluster) Certify(change func(*x509.Certificate)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.signer.certify(c.tb, change)
}

// Authority returns the certificate of the authority that signs the nodes' certificates.
func (c *Cluster) Authority() *x509.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.signer.root
}

// Resumed returns the number of connections that resumed an earlier TLS session.
func (c *Cluster) Resumed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.resumed
}

// transport returns the transport credentials of a node's server. They count the resumed TLS sessions.
func (c *Cluster) transport() credentials.TransportCredentials {
	if c.plaintext {
		return insecure.NewCredentials()
	}
	leaf := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.mu.signer.leaf, nil
	}
	resumed := func(s tls.ConnectionState) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.DidResume {
			c.mu.resumed++
		}
		return nil
	}
	return credentials.NewTLS(&tls.Config{GetCertificate: leaf, VerifyConnection: resumed})
}
