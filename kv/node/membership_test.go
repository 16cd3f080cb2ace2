package node

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func TestWhatANodeDoesNext(t *testing.T) {
	a, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	root, err := x509.ParseCertificate(a.Certificate())
	if err != nil {
		t.Fatal(err)
	}
	own, other := [16]byte{1}, [16]byte{2}
	id := func(cluster [16]byte) *peering.Identity {
		return &peering.Identity{Member: authority.Member{Cluster: cluster, Node: 3, Store: 3},
			Certificate: root, Authority: root}
	}
	data := &engine.Identity{ClusterID: own, NodeID: 3, StoreID: 3}
	token := func(fingerprint string) string {
		return peering.Token{Fingerprint: fingerprint, Expires: time.Now()}.Sign(nil)
	}
	welcome, foreign := token(credential.Fingerprint(root)), token(strings.Repeat("0", credential.FingerprintLength))
	key := &peering.Identity{} // without a certificate
	for _, c := range []struct {
		name string
		s    situation
		want step
		why  string
	}{
		{"nothing at all", situation{}, idle, "vipkv cluster init"},
		{"ordered to make a cluster", situation{instruction: identity.Instruction{Init: true}}, create, ""},
		{"ordered to make a cluster, and it has made one before", situation{instruction: identity.Instruction{Init: true},
			credentialFile: "/etc/admin.credential"}, idle, "has made a cluster before"},
		{"making a cluster was cut short",
			situation{pending: id(own), instruction: identity.Instruction{Init: true}}, create, ""},
		{"ordered to join", situation{instruction: identity.Instruction{Token: welcome}}, join, ""},
		{"joining was cut short", situation{pending: id(own), instruction: identity.Instruction{Token: welcome}}, join, ""},
		{"the disk is not mounted",
			situation{member: id(own), instruction: identity.Instruction{Init: true}}, idle, "not mounted"},
		{"a member", situation{store: data, member: id(own)}, ready, ""},
		{"a member that is told to make a cluster", situation{store: data, member: id(own),
			instruction: identity.Instruction{Init: true}}, ready, ""},
		{"a member that is told to join its own cluster", situation{store: data, member: id(own),
			instruction: identity.Instruction{Token: welcome}}, ready, ""},
		{"a member that is told to join another cluster", situation{store: data, member: id(own),
			instruction: identity.Instruction{Token: foreign}}, idle, "another cluster"},
		{"another node's data", situation{store: data, member: id(other)}, idle, "of the same node"},
		{"the last step is missing", situation{store: data, pending: id(own)}, confirm, ""},
		{"the key is lost", situation{store: data}, idle, "--node 3"},
		{"the key is lost, and there is a token", situation{store: data, pending: key,
			instruction: identity.Instruction{Token: welcome}}, renew, ""},
	} {
		got, why := c.s.next()
		if got != c.want || !strings.Contains(why, c.why) || (got == idle) != (why != "") {
			t.Errorf("%s: step %d, %q", c.name, got, why)
		}
	}
}
