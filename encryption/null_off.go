//go:build !nullcipher

package encryption

import (
	"crypto/cipher"
	"errors"
)

// NullCipher says whether this build seals without encrypting. Only builds with the tag nullcipher do. They are a
// positive control for the test that searches the disk for plaintext: the search must find plaintext in such a build,
// and none in a normal build.
const NullCipher = false

// sealSuite is the cipher suite of new envelopes.
const sealSuite = suiteGCM

// otherSuite returns the cipher of a suite other than AES-256-GCM. This build has none, so it always fails.
func otherSuite(byte) (cipher.AEAD, error) {
	return nil, errors.New("unknown suite")
}
