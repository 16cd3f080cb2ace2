package tenant

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"

	"github.com/vipkv/vipkv/proto/credential"
)

// Credential is an API key. Printing it hides the secret. The zero value is not a valid credential.
type Credential struct{ parts credential.Parts }

// newCredential makes a credential for a cluster, given its pepper and its authority's fingerprint.
func newCredential(fingerprint string, pepper []byte) Credential {
	return Credential{credential.Parts{KeyID: newKeyID(pepper),
		Secret: randomText(credential.SecretLength), Authority: fingerprint}}
}

// newKeyID makes the id of a credential or token key.
func newKeyID(pepper []byte) string {
	random := randomText(credential.KeyIDLength - macLength)
	return random + keyIDMAC(pepper, random)
}

// macLength is the length of the MAC at the end of a key id, in characters. A guessed key id has a valid MAC with a
// probability of 1 in 62^4, which is about 1 in 15 million. So attackers cannot flood a node with lookups of unknown
// key ids.
const macLength = 4

// keyIDMAC returns the suffix of a key id: a short MAC of the id's random part.
func keyIDMAC(pepper []byte, random string) string {
	mac := hmac.New(sha256.New, pepper)
	mac.Write([]byte("key id " + random))
	sum := mac.Sum(nil)
	text := make([]byte, macLength)
	for i := range text {
		text[i] = credential.Alphabet[int(sum[i])%len(credential.Alphabet)]
	}
	return string(text)
}

// isIssuedKeyID reports whether a key id has a valid MAC under the pepper, which shows that this cluster issued it.
func isIssuedKeyID(pepper []byte, keyID string) bool {
	const macStart = credential.KeyIDLength - macLength
	random, mac := keyID[:macStart], keyID[macStart:]
	return hmac.Equal([]byte(mac), []byte(keyIDMAC(pepper, random)))
}

// randomText returns n characters, chosen uniformly at random from credential.Alphabet.
func randomText(n int) string {
	const alphabet = credential.Alphabet
	// Skip random bytes >= unbiasedLimit, which would make the first characters of the alphabet more likely.
	const unbiasedLimit = 256 - 256%len(alphabet)
	text := make([]byte, 0, n)
	for buf := make([]byte, 64); len(text) < n; {
		rand.Read(buf)
		for _, b := range buf {
			if int(b) < unbiasedLimit && len(text) < n {
				text = append(text, alphabet[int(b)%len(alphabet)])
			}
		}
	}
	return string(text)
}

// KeyID identifies the credential in records, logs and answers. It is not secret.
func (c Credential) KeyID() string { return c.parts.KeyID }

// Authority returns the fingerprint of the cluster's certificate authority. A client uses it to verify the nodes.
func (c Credential) Authority() string { return c.parts.Authority }

// Reveal returns the whole credential with its secret, to be shown once to its owner.
func (c Credential) Reveal() string { return c.parts.Text() }

// String hides the secret.
func (c Credential) String() string { return c.parts.String() }

// GoString hides the secret.
func (c Credential) GoString() string { return c.String() }

// ParseCredential parses the text of a credential, as Reveal returns it. If the text is malformed, the error is an
// *UnauthenticatedError that describes the mistake but does not contain the secret.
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

// secretHMAC returns the HMAC of the secret, which is stored instead of the secret itself.
func (c Credential) secretHMAC(pepper []byte) []byte {
	mac := hmac.New(sha256.New, pepper)
	mac.Write([]byte(c.parts.Secret))
	return mac.Sum(nil)
}
