// Package token signs and verifies tokens. A token is a short-lived JWT that grants one role of a tenant. A back end
// signs it without a call to the cluster, and a client uses it in place of a credential.
//
// The header has "alg" (EdDSA or Ed25519, ES256, RS256) and "kid", the id that the cluster gave to the public key. The
// key determines the tenant and the algorithm. The claims are:
//
//	role       a role of the tenant; required
//	iat, exp   required, and at most 15 minutes apart
//	nbf        optional
//	sub        optional: a user, as a string or a number
//	sub_only   optional: if true, the token acts only for that user in conversations, whatever its role
//	authority  fingerprint of the cluster's certificate authority; only clients read it, to verify the nodes
//
// Other claims and headers are ignored. In particular, no key is taken from a token or fetched from a URL.
//
// How to test it: go test ./proto/token.
package token

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/vipkv/vipkv/proto/credential"
)

const (
	// LifetimeMax is the longest time for which a token can be valid.
	LifetimeMax = 15 * time.Minute
	// skewMax is how far the signer's clock may be ahead of the cluster's time.
	skewMax = time.Minute
	// roleBytesMax is the length of the longest name of a role.
	roleBytesMax = 63
	// algorithmEd25519 is the newer name of EdDSA with an Ed25519 key. go-jose does not know it.
	algorithmEd25519 jose.SignatureAlgorithm = "Ed25519"
)

// payload has the claims of a token.
type payload struct {
	Role        string           `json:"role"`
	IssuedAt    *jwt.NumericDate `json:"iat"`
	Expiry      *jwt.NumericDate `json:"exp"`
	NotBefore   *jwt.NumericDate `json:"nbf,omitempty"`
	Authority   string           `json:"authority,omitempty"`
	Subject     subject          `json:"sub,omitempty"`
	SubjectOnly any              `json:"sub_only,omitempty"`
}

// subject is the claim "sub". A token may have any value there, but only a string or a number names a user.
type subject string

// UnmarshalJSON keeps the digits of a number, which may have too many for a float64.
func (s *subject) UnmarshalJSON(value []byte) error {
	if len(value) > 0 && value[0] == '"' {
		return json.Unmarshal(value, (*string)(s))
	} else if bytes.IndexAny(value, "-0123456789") == 0 {
		*s = subject(value)
	}
	return nil
}

// PublicKey verifies tokens.
type PublicKey struct {
	key       crypto.PublicKey
	algorithm jose.SignatureAlgorithm
}

// ParsePublicKey parses a key in PKIX, DER form. It fails for a kind of key that cannot verify tokens.
func ParsePublicKey(der []byte) (*PublicKey, error) {
	key, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return nil, errors.New("it is not a public key in PKIX form")
	}
	algorithm, err := algorithmOf(key)
	if err != nil {
		return nil, err
	}
	return &PublicKey{key, algorithm}, nil
}

// Algorithm returns the header "alg" of the key's tokens.
func (k *PublicKey) Algorithm() string { return string(k.algorithm) }

// verifier returns the value with which go-jose checks a signature, or nil if the algorithm is not that of the key.
func (k *PublicKey) verifier(algorithm string) any {
	if public, ok := k.key.(ed25519.PublicKey); ok && algorithm == string(algorithmEd25519) {
		return ed25519Verifier(public)
	}
	if algorithm == k.Algorithm() {
		return k.key
	}
	return nil
}

// ed25519Verifier implements jose.OpaqueVerifier for algorithmEd25519.
type ed25519Verifier ed25519.PublicKey

func (v ed25519Verifier) VerifyPayload(payload, signature []byte, _ jose.SignatureAlgorithm) error {
	if !ed25519.Verify(ed25519.PublicKey(v), payload, signature) {
		return ErrSignature
	}
	return nil
}

func algorithmOf(key crypto.PublicKey) (jose.SignatureAlgorithm, error) {
	switch k := key.(type) {
	case ed25519.PublicKey:
		return jose.EdDSA, nil
	case *ecdsa.PublicKey:
		if k.Curve == elliptic.P256() {
			return jose.ES256, nil
		}
	case *rsa.PublicKey:
		if bits := k.N.BitLen(); 2048 <= bits && bits <= 4096 {
			return jose.RS256, nil
		}
	}
	return "", errors.New("the key must be Ed25519, ECDSA on P-256, or RSA with 2,048 to 4,096 bits")
}

// Unverified is a token whose signature has not been checked.
type Unverified struct{ jwt *jwt.JSONWebToken }

// Parse decodes a token. Its error contains no part of the token.
func Parse(text string) (Unverified, error) {
	if len(text) > credential.TokenBytesMax {
		return Unverified{}, fmt.Errorf("the token has %d bytes, and the limit is %d", len(text), credential.TokenBytesMax)
	}
	parsed, err := jwt.ParseSigned(text, []jose.SignatureAlgorithm{jose.EdDSA, algorithmEd25519, jose.ES256, jose.RS256})
	if err != nil {
		return Unverified{}, errors.New("the token is not a well-formed JWT with the algorithm EdDSA, Ed25519, ES256 or RS256")
	}
	return Unverified{parsed}, nil
}

// KeyID returns the id of the key that the token claims to be signed with.
func (u Unverified) KeyID() string { return u.jwt.Headers[0].KeyID }

// ErrSignature means that a token was not signed with the key, or was changed afterwards.
var ErrSignature = errors.New("the token's signature does not match")

// Verify checks the signature and the form of the claims. It does not look at the time: call Claims.Check for each use.
func (u Unverified) Verify(key *PublicKey) (Claims, error) {
	if verifier := key.verifier(u.jwt.Headers[0].Algorithm); verifier == nil || u.jwt.Claims(verifier) != nil {
		return Claims{}, ErrSignature
	}
	var p payload
	err := u.jwt.UnsafeClaimsWithoutVerification(&p) // verified above
	if err != nil || p.Role == "" || len(p.Role) > roleBytesMax || p.IssuedAt == nil || p.Expiry == nil {
		return Claims{}, errors.New(`the token needs the claims "role" (a role's name), "iat" and "exp" (in seconds)`)
	}
	c := Claims{Role: p.Role, From: p.IssuedAt.Time(), Expires: p.Expiry.Time()}
	if c.Subject, c.SubjectOnly = string(p.Subject), p.SubjectOnly == true; c.SubjectOnly && c.Subject == "" {
		return Claims{}, errors.New(`the token's claim "sub_only" needs a user in "sub"`)
	}
	if c.Expires.Sub(c.From) > LifetimeMax {
		return Claims{}, errors.New(`the token's "exp" is more than 15 minutes after its "iat"`)
	}
	if p.NotBefore != nil && p.NotBefore.Time().After(c.From) {
		c.From = p.NotBefore.Time()
	}
	return c, nil
}

// Claims are the contents of a verified token.
type Claims struct {
	Role          string
	Subject       string // the user for the action member; may be empty
	From, Expires time.Time
	SubjectOnly   bool // the token acts for no other user, also if its role lacks the action member
}

// Check returns an error unless the token is valid at the given time.
func (c Claims) Check(now time.Time) error {
	switch {
	case !now.Before(c.Expires):
		return fmt.Errorf("the token expired at %s; get a new one", c.Expires.UTC().Format(time.RFC3339))
	case now.Add(skewMax).Before(c.From):
		return fmt.Errorf("the token is not valid before %s, and the cluster's time is %s; check the signer's clock",
			c.From.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}
