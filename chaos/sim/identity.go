package sim

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/binary"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
)

// privateKey returns a fixed key for a store.
func privateKey(id proto.StoreID) *ecdsa.PrivateKey {
	scalar := binary.BigEndian.AppendUint64(make([]byte, 24), uint64(id))
	return must(ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar))
}

// publicKey returns the encoded public half of a store's key. The cluster uses it to recognise a repeated join request.
func publicKey(id proto.StoreID) []byte { return must(authority.PublicKey(privateKey(id))) }

// identity returns a store's member certificate and key. Simulated connections have no TLS, but the driver accepts a
// relayed heartbeat only with a signature.
func (c *cluster) identity(id proto.StoreID) *peering.Identity {
	if c.authority == nil {
		c.authority = must(authority.New())
	}
	m := authority.Member{Node: proto.NodeID(id), Store: id, CertificateNumber: 1}
	return &peering.Identity{Member: m, Key: privateKey(id),
		Certificate: must(x509.ParseCertificate(must(c.authority.SignMember(publicKey(id), m)))),
		Authority:   must(x509.ParseCertificate(c.authority.Certificate()))}
}
