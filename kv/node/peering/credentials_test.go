package peering

import (
	"net"
	"testing"

	"github.com/vipkv/vipkv/encryption/authority"
)

func TestStartingNodeLimitsHandshakesFromOneAddress(t *testing.T) {
	h := New(config(t, newAuthority(t), authority.Member{Node: 1, Store: 1}))
	for range handshakesMax {
		h.handshakes.begin("") // the address of a net.Pipe has no host
	}
	caller, called := net.Pipe()
	defer caller.Close()
	go h.AnswerAndClose(called)
	if _, err := caller.Write([]byte{0}); err == nil {
		t.Error("the node began one handshake too many")
	}
}
