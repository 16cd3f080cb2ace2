// Package credential defines the text format of a credential (an API key). Clients and servers both use it.
//
// A credential has five parts with "_" between them:
//
//	vipkv1         the version of the format
//	12 characters  key id; characters 0-9, A-Z and a-z
//	43 characters  secret of 256 bits; the same characters
//	32 hex digits  fingerprint of the cluster's certificate authority
//	8 hex digits   CRC-32 of the text before the last "_", which detects typing errors
//
// How to test it: go test ./proto/credential.
//
// The design is explained in ADR 0014.
package credential

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
)

// Lengths of a credential's parts, in characters.
const (
	KeyIDLength       = 12
	SecretLength      = 43 // 62^43 > 2^256
	FingerprintLength = 32 // 128 bits

	checksumLength = 8
	scheme         = "vipkv1"

	// length is the length of a whole credential: the five parts and four underscores.
	length = len(scheme) + KeyIDLength + SecretLength + FingerprintLength + checksumLength + 4

	// Alphabet lists the characters that may occur in key ids and secrets.
	Alphabet  = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	hexDigits = "0123456789abcdef"
)

// Parts are the parts of a credential.
type Parts struct {
	KeyID  string // identifies the credential; not secret
	Secret string
	// Authority is the fingerprint of the certificate authority of the cluster that the credential is for.
	Authority string
}

// Text returns the whole credential, including its secret.
func (p Parts) Text() string {
	body := strings.Join([]string{scheme, p.KeyID, p.Secret, p.Authority}, "_")
	return fmt.Sprintf("%s_%08x", body, crc32.ChecksumIEEE([]byte(body)))
}

// String returns the start of the credential, with a placeholder for the secret.
func (p Parts) String() string { return scheme + "_" + p.KeyID + "_<secret>" }

// GoString is like String, so that the format %#v does not print the secret either.
func (p Parts) GoString() string { return p.String() }

// Parse is the inverse of Parts.Text. Its error explains the mistake and how to fix it, and never contains the secret.
func Parse(text string) (Parts, error) {
	parts := strings.Split(text, "_")
	switch {
	case parts[0] != scheme:
		return Parts{}, malformed("does not start with " + scheme + "_")
	case len(text) != length:
		return Parts{}, malformed(fmt.Sprintf("has %d characters, not %d", len(text), length))
	case len(parts) != 5 || len(parts[1]) != KeyIDLength || len(parts[2]) != SecretLength ||
		len(parts[3]) != FingerprintLength || strings.Trim(parts[1]+parts[2], Alphabet) != "" ||
		strings.Trim(parts[3], hexDigits) != "":
		return Parts{}, malformed("is not well formed")
	}
	p := Parts{KeyID: parts[1], Secret: parts[2], Authority: parts[3]}
	if p.Text() != text {
		return Parts{}, malformed("has a typing error (its checksum does not match)")
	}
	return p, nil
}

// KeyIDOf returns the key id in text, which is a key id or a whole credential. ok is false when it is neither.
func KeyIDOf(text string) (id string, ok bool) {
	if len(text) == KeyIDLength && strings.Trim(text, Alphabet) == "" {
		return text, true
	}
	p, err := Parse(text)
	return p.KeyID, err == nil
}

// Hide makes user input safe to log. A user may pass a credential by mistake, for example in place of a tenant name.
// Hide splits text at underscores, and replaces each part that looks like a secret, that is, each part that is longer
// than a key id and contains a capital letter. Valid tenant names are not affected, because they have no capital
// letters.
func Hide(text string) string {
	parts := strings.Split(text, "_")
	for i, p := range parts {
		if len(p) > KeyIDLength && strings.ToLower(p) != p {
			parts[i] = "<secret>"
		}
	}
	return strings.Join(parts, "_")
}

func malformed(why string) error {
	return errors.New("the credential " + why + "; a credential has the form " +
		"vipkv1_<12 characters>_<43 characters>_<32 digits>_<8 digits>: " +
		"check that all of it is in --credential or VIPKV_CREDENTIAL")
}

// Fingerprint returns the id of a certificate authority: the first 128 bits of the SHA-256 of its public key, in
// hexadecimal.
func Fingerprint(authority *x509.Certificate) string {
	sum := sha256.Sum256(authority.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:FingerprintLength/2])
}
