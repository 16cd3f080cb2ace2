package peering

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/encryption/authority"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// callDigest returns the hash that the sender of a call signs. Its label keeps the signature from being valid in TLS,
// which uses the same key.
func callDigest(call *internalpb.SignedRequest) []byte {
	h := sha256.New()
	for _, part := range [][]byte{[]byte("vipkv/signed-call/v1"), []byte(call.Method), call.Challenge, call.Request} {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write(part)
	}
	return h.Sum(nil)
}

// SignCall sets the certificate and the signature of a call. They prove its sender to a node that the call reaches
// through a third one.
func (i *Identity) SignCall(call *internalpb.SignedRequest) (err error) {
	call.Certificate = i.Certificate.Raw
	if call.Signature, err = ecdsa.SignASN1(rand.Reader, i.Key, callDigest(call)); err != nil {
		return fmt.Errorf("sign a call of %s: %w", call.Method, err)
	}
	return nil
}

// SignerOf returns the member of this cluster that has signed a call. The caller must check that the member's
// certificate is still valid, and that the call's challenge is new.
func (i *Identity) SignerOf(call *internalpb.SignedRequest) (authority.Member, error) {
	certificate, err := x509.ParseCertificate(call.Certificate)
	if err != nil {
		return authority.Member{}, fmt.Errorf("read the sender's certificate: %w", err)
	}
	m, err := authority.MemberOf(certificate, i.Authority)
	if err != nil {
		return m, err
	}
	if m.Cluster != i.Member.Cluster {
		return m, errors.New("the sender belongs to another cluster")
	}
	if key, ok := certificate.PublicKey.(*ecdsa.PublicKey); !ok || !ecdsa.VerifyASN1(key, callDigest(call), call.Signature) {
		return m, fmt.Errorf("the call was not signed by node %d, or was changed on its way", m.Node)
	}
	return m, nil
}
