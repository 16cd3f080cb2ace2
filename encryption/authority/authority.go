// Package authority is a cluster's certificate authority. It signs member certificates, by which nodes recognise each
// other, and server certificates, which nodes present to clients.
//
// A member certificate identifies a cluster, node and store. It never expires, so that a cluster can start after being
// powered off for a year. To lock out a removed node, the other nodes check each member certificate against their list
// of removed nodes.
//
// A server certificate lists host names and addresses. Clients do not know which nodes were removed, so they would
// accept the certificate of a removed node. To limit that risk, the certificate expires after ServerLifetime.
//
// Neither kind is accepted in place of the other: clients refuse a member certificate, because it lacks the usage
// ServerAuth, and MemberOf refuses a server certificate. Between nodes, both sides present member certificates.
//
// How to test it: go test ./encryption/authority.
//
// The design is explained in ADR 0014 and ADR 0016.
package authority

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	// ServerLifetime is how long a server certificate is valid.
	ServerLifetime = 30 * 24 * time.Hour

	memberScheme = "vipkv"
	organization = "VIPKV"
)

// ErrNotMember is returned for a certificate that does not name a member of a cluster.
var ErrNotMember = errors.New("the certificate does not name a member of a VIPKV cluster")

// Member is a node's identity: the subject of its member certificate.
type Member struct {
	Cluster [16]byte
	Node    proto.NodeID
	Store   proto.StoreID
	// CertificateNumber counts the member certificates that the node has been given, from 1. It is not the X.509 serial
	// number. Once the node has a certificate with a higher number, the other nodes refuse its earlier certificates.
	CertificateNumber uint64
}

func (m Member) String() string {
	return fmt.Sprintf("node %d (store %d) of cluster %x", m.Node, m.Store, m.Cluster)
}

// url encodes m as the URI in a member certificate. The part "issue" holds CertificateNumber.
func (m Member) url() *url.URL {
	return &url.URL{Scheme: memberScheme, Host: hex.EncodeToString(m.Cluster[:]),
		Path: fmt.Sprintf("/node/%d/store/%d/issue/%d", m.Node, m.Store, m.CertificateNumber)}
}

// Authority holds the signing key. Its methods may be called concurrently.
type Authority struct {
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

// earliestDate and noExpiryDate delimit a validity period that includes any reasonable clock reading. noExpiryDate is
// the date that RFC 5280, section 4.1.2.5, reserves for certificates that do not expire.
func earliestDate() time.Time { return time.Date(1970, 1, 2, 0, 0, 0, 0, time.UTC) }
func noExpiryDate() time.Time { return time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) }

// New makes an authority with a new key.
func New() (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make the authority's key: %w", err)
	}
	t := authorityTemplate()
	t.MaxPathLen = 1 // allow one intermediate certificate, for Endorse
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the authority's certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse the authority's new certificate: %w", err)
	}
	return &Authority{key: key, cert: cert}, nil
}

func authorityTemplate() *x509.Certificate {
	t := template("VIPKV cluster authority")
	t.IsCA = true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature
	return t
}

// Endorse signs an intermediate certificate for another authority's key. Clients that trust only this authority then
// also accept a server certificate signed by the other authority, provided that the server includes the intermediate
// certificate in its chain.
func (a *Authority) Endorse(other *Authority) (der []byte, err error) {
	t := authorityTemplate()
	t.MaxPathLenZero = true
	t.SubjectKeyId = other.cert.SubjectKeyId
	// All authorities have the same name, so crypto/x509 would omit the authority key id. Without it, OpenSSL takes the
	// certificate for self-signed and refuses the chain.
	t.AuthorityKeyId = a.cert.SubjectKeyId
	der, err = x509.CreateCertificate(rand.Reader, t, a.cert, other.key.Public(), a.key)
	if err != nil {
		return nil, fmt.Errorf("endorse another authority: %w", err)
	}
	return der, nil
}

// template returns a certificate template with the given common name, a random serial number and no expiry.
func template(name string) *x509.Certificate {
	subject := pkix.Name{Organization: []string{organization}, CommonName: name}
	serial := make([]byte, 16)
	rand.Read(serial)
	serial[0] &= 0x7F // keep the encoded serial number positive and within 16 bytes
	return &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial), Subject: subject,
		NotBefore: earliestDate(), NotAfter: noExpiryDate(), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature}
}

// Open restores an authority from the results of Certificate and Key.
func Open(certificate, key []byte) (*Authority, error) {
	cert, err := x509.ParseCertificate(certificate)
	if err != nil {
		return nil, fmt.Errorf("read the authority's certificate: %w", err)
	}
	parsed, err := ParseKey(key)
	if err != nil {
		return nil, fmt.Errorf("read the authority's key: %w", err)
	}
	if !parsed.PublicKey.Equal(cert.PublicKey) {
		return nil, errors.New("the authority's key does not belong to its certificate")
	}
	return &Authority{key: parsed, cert: cert}, nil
}

// Certificate returns the authority's own certificate in DER form.
func (a *Authority) Certificate() []byte { return a.cert.Raw }

// Key returns the authority's private key in PKCS #8 form. Anyone with this key can sign a certificate for any node.
func (a *Authority) Key() ([]byte, error) { return x509.MarshalPKCS8PrivateKey(a.key) }

// SignMember signs a member certificate for the node m. publicKey is the node's public key in PKIX form.
func (a *Authority) SignMember(publicKey []byte, m Member) (der []byte, err error) {
	t := template(fmt.Sprintf("node %d", m.Node))
	t.URIs = []*url.URL{m.url()}
	// Omit ServerAuth, so that standard TLS clients refuse a server that presents a member certificate.
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return a.sign(t, publicKey)
}

// SignServer signs a certificate for a node's client port. It covers the given host names and IP addresses, and expires
// at now+ServerLifetime. now is the cluster's time. The validity starts in 1970, so that clients accept the certificate
// even if the cluster's time is ahead of their clocks.
func (a *Authority) SignServer(
	publicKey []byte, names []string, now time.Time,
) (der []byte, err error) {
	if len(names) == 0 {
		return nil, errors.New("a server certificate needs at least one name")
	}
	t := template("VIPKV node")
	t.NotAfter = now.Add(ServerLifetime)
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	for _, n := range names {
		if ip := net.ParseIP(n); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, n)
		}
	}
	return a.sign(t, publicKey)
}

func (a *Authority) sign(t *x509.Certificate, publicKey []byte) ([]byte, error) {
	pub, err := x509.ParsePKIXPublicKey(publicKey)
	if err != nil {
		return nil, fmt.Errorf("read the public key to be certified: %w", err)
	}
	der, err := x509.CreateCertificate(rand.Reader, t, a.cert, pub, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate: %w", err)
	}
	return der, nil
}

// MemberOf returns the member that a certificate names, after checking that the certificate was signed by root, the
// authority's certificate. MemberOf does not check the validity period. The error wraps ErrNotMember if another
// authority signed the certificate, or if it is not a member certificate.
func MemberOf(certificate, root *x509.Certificate) (Member, error) {
	if err := certificate.CheckSignatureFrom(root); err != nil {
		return Member{}, fmt.Errorf("%w: it was signed by another authority: %w", ErrNotMember, err)
	}
	if len(certificate.URIs) != 1 || len(certificate.ExtKeyUsage) != 1 ||
		certificate.ExtKeyUsage[0] != x509.ExtKeyUsageClientAuth {
		return Member{}, ErrNotMember
	}
	return parseMember(certificate.URIs[0])
}

// parseMember is the inverse of Member.url.
func parseMember(u *url.URL) (m Member, err error) {
	cluster, err := hex.DecodeString(u.Host)
	parts := strings.Split(u.Path, "/") // "", "node", N, "store", S, "issue", I
	if err != nil || u.Scheme != memberScheme || len(cluster) != len(m.Cluster) || len(parts) != 7 {
		return Member{}, ErrNotMember
	}
	copy(m.Cluster[:], cluster)
	node, err1 := strconv.ParseUint(parts[2], 10, 64)
	store, err2 := strconv.ParseUint(parts[4], 10, 64)
	m.Node, m.Store = proto.NodeID(node), proto.StoreID(store)
	m.CertificateNumber, err = strconv.ParseUint(parts[6], 10, 64)
	if errors.Join(err, err1, err2) != nil || m.url().String() != u.String() {
		return Member{}, ErrNotMember
	}
	return m, nil
}

// SelfSigned makes a self-signed certificate for a joining node, which has no member certificate yet. The node presents
// it in the TLS handshake to prove that it holds the private key.
func SelfSigned(key *ecdsa.PrivateKey) (der []byte, err error) {
	t := template("VIPKV node that joins")
	if der, err = x509.CreateCertificate(rand.Reader, t, t, key.Public(), key); err != nil {
		return nil, fmt.Errorf("sign a certificate: %w", err)
	}
	return der, nil
}

// NewKey makes a private key for a node and returns it in PKCS #8 form.
func NewKey() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make a key: %w", err)
	}
	return x509.MarshalPKCS8PrivateKey(key)
}

// ParseKey decodes a private key from NewKey or Authority.Key.
func ParseKey(der []byte) (*ecdsa.PrivateKey, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	k, ok := key.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("the key has type %T, want ECDSA", key)
	}
	return k, nil
}

// PublicKey encodes the public half of a key (PKIX), for SignMember and SignServer.
func PublicKey(key crypto.Signer) ([]byte, error) { return x509.MarshalPKIXPublicKey(key.Public()) }
