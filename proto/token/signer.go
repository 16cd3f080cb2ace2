package token

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/vipkv/vipkv/proto/credential"
)

// Signer signs tokens for one tenant. Safe for concurrent use.
type Signer struct {
	// KeyID and Authority are from the cluster's answer to the upload of the public key.
	KeyID, Authority string
	// Key is an ed25519.PrivateKey, an *ecdsa.PrivateKey or an *rsa.PrivateKey.
	Key crypto.Signer
}

// Sign returns a token that grants a role from now on, for 1 second to LifetimeMax. The time at which it expires is
// rounded down to a whole second.
func (s Signer) Sign(role string, now time.Time, valid time.Duration) (string, error) {
	return s.SignFor("", role, now, valid)
}

// SignFor is Sign for a token whose claim "sub" names a user. If the role allows the action member, the token reaches the
// conversations of that user. With any role, it acts for no other user.
func (s Signer) SignFor(user, role string, now time.Time, valid time.Duration) (string, error) {
	switch id, ok := credential.KeyIDOf(s.KeyID); {
	case !ok || id != s.KeyID:
		return "", fmt.Errorf("the key id must have %d letters or digits", credential.KeyIDLength)
	case !credential.IsFingerprint(s.Authority):
		return "", fmt.Errorf("the authority must have %d hexadecimal digits", credential.FingerprintLength)
	case s.Key == nil:
		return "", errors.New("there is no private key")
	case role == "" || len(role) > roleBytesMax:
		return "", fmt.Errorf("the name of the role must have 1 to %d characters", roleBytesMax)
	case valid < time.Second || valid > LifetimeMax:
		return "", errors.New("a token must be valid for 1 second to 15 minutes")
	}
	algorithm, err := algorithmOf(s.Key.Public())
	if err != nil {
		return "", err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: s.Key},
		new(jose.SignerOptions).WithType("JWT").WithHeader("kid", s.KeyID))
	if err != nil {
		return "", fmt.Errorf("sign a token: %w", err)
	}
	claims := payload{Role: role, Authority: s.Authority,
		IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(valid))}
	if user != "" {
		claims.Subject, claims.SubjectOnly = subject(user), true
	}
	return jwt.Signed(signer).Claims(claims).Serialize()
}

// The lines before the PEM block of a signer's file. OpenSSL and Node.js's createPrivateKey skip such text.
const (
	keyIDLine     = "key-id: "
	authorityLine = "authority: "
)

// Marshal returns the signer as a file: two lines with the key id and the authority, then the private key in PEM form.
func (s Signer) Marshal() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(s.Key)
	if err != nil {
		return nil, err
	}
	head := keyIDLine + s.KeyID + "\n" + authorityLine + s.Authority + "\n"
	return append([]byte(head), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...), nil
}

// ParseSigner is the inverse of Marshal. It also reads a plain PEM file; the caller then sets KeyID and Authority.
func ParseSigner(file []byte) (s Signer, err error) {
	block, rest := pem.Decode(file)
	if block != nil && block.Type == "EC PARAMETERS" { // OpenSSL writes them before the key
		block, _ = pem.Decode(rest)
	}
	var key any
	switch {
	case block == nil:
	case block.Type == "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(block.Bytes)
	case block.Type == "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	default:
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	}
	if s.Key, _ = key.(crypto.Signer); err != nil || s.Key == nil {
		return Signer{}, errors.New("it has no unencrypted private key in PEM form")
	}
	head, _, _ := bytes.Cut(file, []byte("-----BEGIN"))
	for line := range strings.Lines(string(head)) {
		if id, ok := strings.CutPrefix(line, keyIDLine); ok {
			s.KeyID = strings.TrimSpace(id)
		} else if authority, ok := strings.CutPrefix(line, authorityLine); ok {
			s.Authority = strings.TrimSpace(authority)
		}
	}
	return s, nil
}
