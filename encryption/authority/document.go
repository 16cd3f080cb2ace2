package authority

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
)

// documentDigest hashes a document behind a label, so that its signature can never be that of a certificate.
func documentDigest(document []byte) []byte {
	sum := sha256.Sum256(append([]byte("VIPKV signed document 1\n"), document...))
	return sum[:]
}

// SignDocument returns the authority's ECDSA signature of a document, in ASN.1.
func (a *Authority) SignDocument(document []byte) ([]byte, error) {
	return ecdsa.SignASN1(rand.Reader, a.key, documentDigest(document))
}

// SignedDocument reports whether signature is a result of SignDocument by the authority with the given certificate.
func SignedDocument(signer *x509.Certificate, document, signature []byte) bool {
	key, ok := signer.PublicKey.(*ecdsa.PublicKey)
	return ok && ecdsa.VerifyASN1(key, documentDigest(document), signature)
}
