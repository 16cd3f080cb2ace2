package node_test

import (
	"context"
	"net"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto/porttest"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// playedMember is a member of a test's cluster whose calls the test makes itself.
type playedMember struct {
	internalpb.PlacementClient
	id   *peering.Identity
	conn *grpc.ClientConn
}

func (*playedMember) Admit(context.Context, authority.Member, peering.Process) error { return nil }

func (c *cluster) playMember() *playedMember {
	c.t.Helper()
	keyfile, err := encryption.LoadKeyfile(filepath.Join(c.home, "keyfile"))
	c.must(err)
	dir, text, m := identity.Dir(c.t.TempDir()), c.joinToken(0), new(playedMember)
	pending, err := dir.EnsurePending()
	c.must(err)
	token, err := peering.ParseToken(text)
	c.must(err)
	hello := &internalpb.Hello{Token: text,
		Join: &internalpb.JoinRequest{Node: &internalpb.NodeInfo{PeerAddress: porttest.Reserve(c.t), NewestVersion: uint32(version.Newest)}}}
	c.wait("the join", func() error {
		raw, err := net.Dial("tcp", c.nodes[0].addrs.Peer)
		if err != nil {
			return err
		}
		defer raw.Close()
		resp, err := peering.Join(c.t.Context(), raw,
			peering.Joiner{Fingerprint: token.Fingerprint, Key: pending.Key, Secrets: keyfile.PeerSecrets()}, hello)
		if err == nil {
			m.id, err = dir.Certify(resp.Certificate, resp.Authority)
		}
		return err
	})
	shaker := peering.New(peering.Config{Identity: *m.id, Secrets: keyfile.PeerSecrets(), Gate: m,
		Self: func() peering.Process { return peering.Process{Boot: [16]byte{1}, Generation: 1} }})
	m.conn, err = grpc.NewClient("passthrough:///"+c.nodes[0].addrs.Peer, grpc.WithTransportCredentials(shaker.Client(1)))
	c.must(err)
	c.t.Cleanup(func() { _ = m.conn.Close() })
	m.PlacementClient = internalpb.NewPlacementClient(m.conn)
	return m
}

func heartbeatOf(node uint64) *internalpb.HeartbeatRequest {
	return &internalpb.HeartbeatRequest{Store: &internalpb.StoreInfo{NodeId: node, StoreId: node}, Draining: true}
}

func relayedFor(ctx context.Context, node string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "vipkv-on-behalf-of", node)
}

func errorOf[T any](_ T, err error) error { return err }

func TestMembersSpeakOnlyForThemselves(t *testing.T) {
	c := newCluster(t, 1)
	two, three, ctx := c.playMember(), c.playMember(), t.Context()
	key, err := authority.PublicKey(two.id.Key)
	c.must(err)
	renewal := func(token string) *internalpb.JoinRequest {
		return &internalpb.JoinRequest{PublicKey: key, Token: token,
			Node: &internalpb.NodeInfo{NodeId: 3, PeerAddress: porttest.Reserve(t), NewestVersion: uint32(version.Newest)}}
	}
	// signed returns a heartbeat for a node, which the signer has signed with a new challenge.
	signed := func(signer *playedMember, node uint64) *internalpb.SignedRequest {
		request, err := gproto.Marshal(heartbeatOf(node))
		c.must(err)
		call := &internalpb.SignedRequest{Method: internalpb.Placement_Heartbeat_FullMethodName, Request: request}
		c.must(signer.id.SignCall(call))
		answer, err := two.Signed(ctx, call)
		if err != nil || answer.Executed {
			t.Fatalf("without a challenge: %v, %v", answer, err)
		}
		call.Challenge = answer.Challenge
		c.must(signer.id.SignCall(call))
		return call
	}
	changed, borrowed := signed(three, 3), signed(two, 3)
	changed.Request = changed.Request[:len(changed.Request)-2]
	borrowed.Certificate = three.id.Certificate.Raw
	raft, err := internalpb.NewRaftClient(two.conn).Messages(ctx)
	c.must(err)
	c.must(raft.Send(&internalpb.RaftBatch{Messages: []*internalpb.RaftMessage{{FromStore: 3, ToStore: 1}}}))
	asRelay := relayedFor(ctx, "3")
	for what, err := range map[string]error{
		"a heartbeat for another node":       errorOf(two.Heartbeat(ctx, heartbeatOf(3))),
		"the same, as a relay":               errorOf(two.Heartbeat(asRelay, heartbeatOf(3))),
		"the same, with the own signature":   errorOf(two.Signed(asRelay, signed(two, 3))),
		"the same, with its certificate":     errorOf(two.Signed(asRelay, borrowed)),
		"a heartbeat that the relay changes": errorOf(two.Signed(asRelay, changed)),
		"a report of use, as a relay":        errorOf(two.ReportUse(asRelay, &internalpb.UseReport{NodeId: 3})),
		"a server certificate, as a relay":   errorOf(two.ServerCertificate(asRelay, &internalpb.ServerCertificateRequest{})),
		"a renewal without a token":          errorOf(two.Join(ctx, renewal(""))),
		"a renewal with another's token":     errorOf(two.Join(ctx, renewal(c.joinToken(2)))),
		"a raft message of another store":    errorOf(raft.CloseAndRecv()),
	} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: %v", what, err)
		}
	}
	genuine := signed(three, 3)
	for _, want := range []bool{true, false} { // the second is a replay
		if answer, err := two.Signed(asRelay, genuine); err != nil || answer.Executed != want {
			t.Errorf("a signed heartbeat: %v, %v; want executed: %v", answer, err, want)
		}
	}
}

// Older nodes neither sign relayed heartbeats nor pass tokens on.
func TestUnsignedCallsPassBelowTheGate(t *testing.T) {
	c := newFirstCluster(t)
	two, three := c.playMember(), c.playMember()
	c.must(errorOf(two.Heartbeat(relayedFor(t.Context(), "3"), heartbeatOf(uint64(three.id.Member.Node)))))
	c.must(errorOf(two.Join(t.Context(), &internalpb.JoinRequest{Node: &internalpb.NodeInfo{PeerAddress: porttest.Reserve(t)}})))
}
