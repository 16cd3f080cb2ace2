package peering

import (
	"context"
	"crypto/tls"
	"errors"

	"github.com/vipkv/vipkv/encryption/authority"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Kin deals with the nodes of related clusters: those with another id but the same authority, as a recovery or a copy
// makes them. Such nodes exchange one message each, and never get a connection.
type Kin interface {
	// Kinship returns this node's message for the nodes of a cluster. It does not call other nodes.
	Kinship(cluster [16]byte) *internalpb.Kinship
	// Meet receives the message of a node that has proved its certificate and the keyfile (I4).
	Meet(ctx context.Context, m Meeting)
}

// Meeting is a handshake with a node of a related cluster.
type Meeting struct {
	Member  authority.Member
	Kinship *internalpb.Kinship // nil if the node's release does not know these messages
	// Caller describes the other node if it has opened the connection, and is nil otherwise.
	Caller *internalpb.NodeInfo
	// InMembersPlace is true if the other node has answered at the address of a member of this node's cluster.
	InMembersPlace bool
}

// isKin reports whether the result of Identity.memberOf names a node of a related cluster.
func (h *Handshaker) isKin(m authority.Member) bool {
	return h.cfg.Kin != nil && m.Node != 0 && m.Cluster != h.cfg.Identity.Member.Cluster
}

// callKin exchanges messages with a node of a related cluster, and returns the other's, or nil if it has not proved one.
func (h *Handshaker) callKin(ctx context.Context, conn *tls.Conn, m Meeting) *internalpb.Kinship {
	w, _ := exchange(conn, h.cfg.Secrets, &internalpb.Hello{Process: encodeProcess(h.cfg.Self()), // the answer is a refusal
		Purpose: internalpb.Purpose_PROBE, Kinship: h.cfg.Kin.Kinship(m.Member.Cluster)})
	if m.Kinship = w.GetKinship(); w != nil {
		h.cfg.Kin.Meet(ctx, m)
	}
	return m.Kinship
}

// answerKin refuses a node of a related cluster, whose proofs have been checked. The answer shows the effect of its Hello.
func (h *Handshaker) answerKin(ctx context.Context, conn *tls.Conn, m authority.Member, hello *internalpb.Hello, refusal error) error {
	h.cfg.Kin.Meet(ctx, Meeting{Member: m, Kinship: hello.Kinship, Caller: hello.Process.GetNode()})
	return errors.Join(refusal, h.sendWelcome(conn, &internalpb.Welcome{Kinship: h.cfg.Kin.Kinship(m.Cluster)}, refusal))
}
