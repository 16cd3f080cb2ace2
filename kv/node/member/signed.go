package member

import (
	"bytes"
	"context"
	"crypto/rand"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A direct connection proves its caller by TLS. A relayed call that speaks for a node is signed instead, together with a
// challenge from the called node. Each challenge is valid once and briefly, so a relay can neither replay such a call nor
// keep it for later. It can still drop it.

const (
	challengeLifetime = 5 * time.Second
	// signAttempts bounds the attempts to get a valid challenge. Normally the first or the second has one.
	signAttempts = 3
)

// needsProof reports whether the calls of a method must prove their sender. Their handlers call checkSender.
func needsProof(method string) bool {
	switch method {
	case internalpb.Placement_Heartbeat_FullMethodName, internalpb.Placement_ReportUse_FullMethodName,
		internalpb.Placement_Join_FullMethodName, internalpb.Placement_ServerCertificate_FullMethodName:
		return true
	}
	return false
}

// exchange identifies a sequence of signed calls: those of one method, to or from one other node.
type exchange struct {
	node   proto.NodeID
	method string
}

// invokeSigned makes a call through a relay, with this node's signature. If the called node knows no signed calls, it
// sends the plain call. A relay gains nothing by pretending that, because the called node decides what it accepts.
func (l *links) invokeSigned(
	ctx context.Context, relay grpc.ClientConnInterface, to proto.NodeID, method string, request []byte,
	opts ...grpc.CallOption,
) (response []byte, err error) {
	for range signAttempts {
		known, _ := l.challenges.Load(exchange{to, method})
		call := &internalpb.SignedRequest{Method: method, Request: request}
		call.Challenge, _ = known.([]byte)
		if err := l.identity.SignCall(call); err != nil {
			return nil, err
		}
		encoded, err := gproto.Marshal(call)
		if err == nil {
			encoded, err = forward(ctx, relay, to, internalpb.Placement_Signed_FullMethodName, encoded, opts...)
		}
		if status.Code(err) == codes.Unimplemented {
			return forward(ctx, relay, to, method, request, opts...)
		}
		answer := new(internalpb.SignedResponse)
		if err == nil {
			err = gproto.Unmarshal(encoded, answer)
		}
		if err != nil {
			return nil, err
		}
		if l.challenges.Store(exchange{to, method}, answer.Challenge); answer.Executed {
			return answer.Response, nil
		}
	}
	return nil, status.Errorf(codes.Unavailable, "node %d accepted none of %d signed calls", to, signAttempts)
}

// challenges holds the challenge that each node must sign next.
type challenges struct {
	mu      sync.Mutex
	pending map[exchange]challenge
}

type challenge struct {
	text      []byte
	expiresMs int64 // by the monotonic clock
}

// redeem reports whether given is the pending challenge, and uses it up if so. next is the challenge for the next call.
func (c *challenges) redeem(e exchange, given []byte, nowMs int64) (next []byte, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pending, found := c.pending[e]
	valid := found && nowMs < pending.expiresMs
	if ok = valid && bytes.Equal(given, pending.text); ok || !valid {
		if c.pending == nil {
			c.pending = map[exchange]challenge{}
		}
		pending = challenge{[]byte(rand.Text()), nowMs + challengeLifetime.Milliseconds()}
		c.pending[e] = pending
	}
	return pending.text, ok
}

// signerKey is the key of the proto.NodeID in the context of a call whose signature was verified.
type signerKey struct{}

// Signed implements internalpb.PlacementServer.
func (s *placementServer) Signed(ctx context.Context, req *internalpb.SignedRequest) (*internalpb.SignedResponse, error) {
	if s.cfg.Identity == nil || !needsProof(req.Method) {
		return nil, status.Errorf(codes.Unimplemented, "calls of %q are not signed", req.Method)
	}
	signer, err := s.cfg.Identity.SignerOf(req)
	if err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	if state := s.peers.State(signer.Node); state.GetRemoved() || signer.CertificateNumber < state.GetIssue() {
		return nil, status.Errorf(codes.PermissionDenied, "this certificate of node %d is no longer valid", signer.Node)
	}
	out := new(internalpb.SignedResponse)
	out.Challenge, out.Executed = s.challenges.redeem(exchange{signer.Node, req.Method}, req.Challenge, s.cfg.MonotonicMs())
	if !out.Executed {
		return out, nil
	}
	var methods pipe.Methods
	internalpb.RegisterPlacementServer(&methods, s)
	method, err := methods.Find(req.Method)
	if err != nil {
		return nil, err
	}
	answer, err := method.Handle(s, context.WithValue(ctx, signerKey{}, signer.Node),
		func(into any) error { return gproto.Unmarshal(req.Request, into.(gproto.Message)) }, nil)
	if err == nil {
		out.Response, err = gproto.Marshal(answer.(gproto.Message))
	}
	return out, err
}

// checkSender refuses a call that speaks for a node other than its sender. node is 0 if the request names none. Older
// nodes sign nothing, so until the gate version.ProvenSenders opens, a relay is trusted to name the sender.
func (s *placementServer) checkSender(ctx context.Context, node proto.NodeID) error {
	from, ok := peering.PeerOf(ctx)
	if !ok {
		return nil // from this node itself, or in a simulation
	}
	sender, signed := ctx.Value(signerKey{}).(proto.NodeID)
	if !signed {
		sender = callerOf(ctx)
	}
	if !signed && sender != from.Member.Node && s.version.Open(version.ProvenSenders) {
		return status.Errorf(codes.PermissionDenied, "node %d relays a call of node %d without its signature",
			from.Member.Node, sender)
	}
	if node != 0 && node != sender {
		return status.Errorf(codes.PermissionDenied, "node %d may not report for node %d", sender, node)
	}
	return nil
}

// checkJoin refuses a request to join that another member passes on without a valid token. Without this check, any
// member could ask for the certificate of a node that is down. Older nodes pass on no token.
func (s *placementServer) checkJoin(ctx context.Context, req *internalpb.JoinRequest) error {
	if err := s.checkSender(ctx, 0); err != nil {
		return err
	}
	if _, remote := peering.PeerOf(ctx); !remote || !s.version.Open(version.ProvenSenders) {
		return nil
	}
	if err := s.cfg.CheckJoin(req); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}
