package tenant

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"

	"github.com/vipkv/vipkv/proto/credential"
)

// Credential is an API key. Printing it hides the secret. The zero value is no credential.
type Credential struct{ parts credential.Parts }

// newCredential makes a credential for a cluster, given its pepper and its authority's fingerprint.
func newCredential(fingerprint string, pepper []byte) Credential {
	drawn := randomText(credential.KeyIDLength - markLength)
	return Credential{credential.Parts{KeyID: drawn + mark(pepper, drawn),
		Secret: randomText(credential.SecretLength), Authority: fingerprint}}
}

// markLength is the length of the MAC at the end of a key id, in characters. A guessed key id has a valid MAC with a
// probability of 1 in 62^4, or about 15 million. So attackers cannot flood a node with lookups of unknown key ids.
const markLength = 4

// mark returns the suffix of a key id: a short MAC of drawn, which is the id's random part.
func mark(pepper []byte, drawn string) string {
	mac := hmac.New(sha256.New, pepper)
	mac.Write([]byte("key id " + drawn))
	sum := mac.Sum(nil)
	text := make([]byte, markLength)
	for i := range text {
		text[i] = credential.Alphabet[int(sum[i])%len(credential.Alphabet)]
	}
	return string(text)
}

// issued reports whether the key id has a valid MAC under the pepper, which shows that this cluster issued it.
func (c Credential) issued(pepper []byte) bool {
	const at = credential.KeyIDLength - markLength
	return hmac.Equal([]byte(c.KeyID()[at:]), []byte(mark(pepper, c.KeyID()[:at])))
}

// randomText draws n characters, each uniformly from the alphabet's 62.
func randomText(n int) string {
	const alphabet = credential.Alphabet
	const fair = 256 - 256%len(alphabet)
	text := make([]byte, 0, n)
	for buf := make([]byte, 64); len(text) < n; {
		rand.Read(buf)
		for _, b := range buf {
			if int(b) < fair && len(text) < n {
				text = append(text, alphabet[int(b)%len(alphabet)])
			}
		}
	}
	return string(text)
}

// KeyID identifies the credential in records, logs and answers. It is not secret.
func (c Credential) KeyID() string { return c.parts.KeyID }

// Authority returns the fingerprint of the certificate authority with which the bearer verifies the cluster.
func (c Credential) Authority() string { return c.parts.Authority }

// Reveal returns the whole credential with its secret, to be shown once to its owner.
func (c Credential) Reveal() string { return c.parts.Text() }

// String hides the secret.
func (c Credential) String() string { return c.parts.String() }

// GoString hides the secret.
func (c Credential) GoString() string { return c.String() }

// ParseCredential parses a result of Reveal. The error is an *UnauthenticatedError that describes the mistake without
// the secret.
func ParseCredential(text string) (Credential, error) {
	if text == "" {
		return Credential{}, noCredential()
	}
	p, err := credential.Parse(text)
	if err != nil {
		return Credential{}, &UnauthenticatedError{Reason: err.Error()}
	}
	return Credential{p}, nil
}

// seal returns the HMAC of the secret, which is stored instead of the secret itself.
func (c Credential) seal(pepper []byte) []byte {
	mac := hmac.New(sha256.New, pepper)
	mac.Write([]byte(c.parts.Secret))
	return mac.Sum(nil)
}
