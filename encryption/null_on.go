//go:build nullcipher

package encryption

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
)

// NullCipher says whether this build seals without encrypting. Only builds with the tag nullcipher do. They are a
// positive control for the test that searches the disk for plaintext: the search must find plaintext in such a build,
// and none in a normal build.
const NullCipher = true

const (
	suiteNull = 0x7F
	sealSuite = suiteNull // the cipher suite of new envelopes
)

// otherSuite returns the cipher of a suite other than AES-256-GCM. This build has one: the null cipher.
func otherSuite(suite byte) (cipher.AEAD, error) {
	if suite != suiteNull {
		return nil, errors.New("unknown suite")
	}
	return nullAEAD{}, nil
}

// nullAEAD does not encrypt, but keeps the layout of AES-256-GCM: 12 zero bytes in place of the nonce, the plaintext,
// and a checksum of 16 bytes in place of the tag.
type nullAEAD struct{}

func (nullAEAD) NonceSize() int { return 0 }

func (nullAEAD) Overhead() int { return nonceLength + tagLength }

func (nullAEAD) Seal(dst, _, plaintext, aad []byte) []byte {
	dst = append(dst, make([]byte, nonceLength)...)
	dst = append(dst, plaintext...)
	return append(dst, nullSum(plaintext, aad)...)
}

func (nullAEAD) Open(dst, _, sealed, aad []byte) ([]byte, error) {
	if len(sealed) < nonceLength+tagLength {
		return nil, errors.New("too short")
	}
	if !bytes.Equal(sealed[:nonceLength], make([]byte, nonceLength)) {
		return nil, errors.New("the nonce is not zero")
	}
	end := len(sealed) - tagLength
	plaintext := sealed[nonceLength:end]
	if !bytes.Equal(sealed[end:], nullSum(plaintext, aad)) {
		return nil, errors.New("the checksum does not match")
	}
	return append(dst, plaintext...), nil
}

func nullSum(plaintext, aad []byte) []byte {
	sum := sha256.Sum256(append(append([]byte{}, aad...), plaintext...))
	return sum[:tagLength]
}
