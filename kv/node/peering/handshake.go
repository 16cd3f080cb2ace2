package peering

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// HelloBytesMax bounds a Hello. It is small because a Hello is read before the caller is verified.
	HelloBytesMax = 16 << 10

	// welcomeBytesMax bounds a Welcome. It is large because the Welcome for a joining node lists all members.
	welcomeBytesMax = 16 << 20

	// alpnProtocol is the application protocol name that TLS negotiates (ALPN). If a client connects to this port by
	// mistake and asks for another protocol, the TLS handshake fails.
	alpnProtocol = "vipkv-peer"
)

// errHandshakeOnly is returned by answer if the connection was opened only for the handshake, for example to join. It
// is not a failure, but an error is the way to make gRPC close the connection.
var errHandshakeOnly = errors.New("the connection was opened only for a handshake")

// RefusedError means that a node does not accept another one. Most refusals last until an operator acts. Some end by
// themselves, for example if too many nodes are joining, or if the Gate could not decide in time.
type RefusedError struct {
	Reason string
	ByPeer bool // true if the other node refused this node; false for the reverse
}

func (e *RefusedError) Error() string { return "refused: " + e.Reason }

// Refuse makes a *RefusedError.
func Refuse(format string, args ...any) error {
	return &RefusedError{Reason: fmt.Sprintf(format, args...)}
}

// Identity is a node's own identity, with the key that proves it.
type Identity struct {
	Member      authority.Member
	Key         *ecdsa.PrivateKey
	Certificate *x509.Certificate // the member certificate for Key, signed by Authority
	Authority   *x509.Certificate // the certificate of the cluster's authority
}

// Gate decides which processes a node accepts.
type Gate interface {
	// Admit returns nil to accept the process, or a *RefusedError. It may call other nodes, but must return when ctx
	// ends.
	Admit(ctx context.Context, member authority.Member, p Process) error
}

// Config configures a Handshaker. All fields but Kin and Guests are required.
type Config struct {
	Identity Identity
	// Secrets has one secret derived from each root key in the keyfile. Each side of a connection proves that it knows
	// its secrets, and the two sides must have at least one in common.
	Secrets [][]byte
	// Self returns the current state of this process.
	Self func() Process
	Gate Gate
	Kin  Kin
	// Guests takes the connections of the paired cluster.
	Guests Guests
	// Join checks the token of a node that has no certificate yet, and answers its request.
	Join func(ctx context.Context, token string, r *internalpb.JoinRequest) (*internalpb.JoinResponse,
		error)
	// JoinsMax bounds the concurrent join requests. Further ones are refused.
	JoinsMax int
}

// Handshaker performs the handshakes of a node, and makes its gRPC transport credentials.
type Handshaker struct {
	cfg        Config
	joinSlots  chan struct{} // semaphore for join requests, with capacity JoinsMax
	handshakes handshakes
}

// New returns a Handshaker.
func New(cfg Config) *Handshaker {
	return &Handshaker{cfg: cfg, joinSlots: make(chan struct{}, cfg.JoinsMax),
		handshakes: handshakes{byHost: map[string]int{}}}
}

// Peer is the other side of a connection. It implements credentials.AuthInfo.
type Peer struct {
	credentials.CommonAuthInfo
	Member  authority.Member
	Process Process
	Kinship *internalpb.Kinship // only from a node of a related cluster, which Call has refused
}

// AuthType implements credentials.AuthInfo.
func (Peer) AuthType() string { return alpnProtocol }

// PeerOf returns the member and process at the other end of a gRPC call. ok is false if the connection was not made by
// this package.
func PeerOf(ctx context.Context) (p Peer, ok bool) {
	from, _ := peer.FromContext(ctx)
	if from == nil {
		return Peer{}, false
	}
	p, ok = from.AuthInfo.(Peer)
	return p, ok
}

func newPeer(m authority.Member, p Process) Peer {
	return Peer{Member: m, Process: p,
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}
}

// baseTLSConfig returns the TLS settings that members and joining nodes have in common. chain holds the DER-encoded
// certificates that this side presents.
func baseTLSConfig(key *ecdsa.PrivateKey, chain ...[]byte) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{alpnProtocol},
		Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: key}},
		// Standard verification is off. Instead, memberOf or Join checks the certificate against the cluster's
		// authority. That check ignores validity periods, so it works even if a node's clock is wrong. TLS still proves
		// that the other side has the private key.
		InsecureSkipVerify: true,
	}
}

// tlsConfig returns the TLS settings of a member, both as caller and as called node.
func (i *Identity) tlsConfig() *tls.Config {
	c := baseTLSConfig(i.Key, i.Certificate.Raw, i.Authority.Raw)
	c.ClientAuth = tls.RequestClientCert
	c.SessionTicketsDisabled = true
	c.CurvePreferences = []tls.CurveID{tls.X25519}
	c.VerifyPeerCertificate = checkKeyType
	return c
}

// checkKeyType accepts at most two certificates, and only with ECDSA P-256 keys. Otherwise any caller could waste this
// node's CPU time by presenting a key whose signatures are expensive to verify.
func checkKeyType(chain [][]byte, _ [][]*x509.Certificate) error {
	if len(chain) > 2 {
		return errors.New("the other node presented more than two certificates")
	}
	for _, der := range chain {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		if key, ok := c.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
			return errors.New("the certificate's key is not an ECDSA P-256 key")
		}
	}
	return nil
}

// prove returns a proof for each secret, which shows that this side has the secret. A proof is valid only on this TLS
// connection and for this role (caller or called), so an attacker can neither replay it on another connection nor echo
// it back to its sender.
func prove(state tls.ConnectionState, secrets [][]byte, role string) (proofs [][]byte, err error) {
	exported, err := state.ExportKeyingMaterial("EXPORTER-vipkv-peer", nil, sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("export keying material from the TLS connection: %w", err)
	}
	for _, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte(role))
		mac.Write(exported)
		proofs = append(proofs, mac.Sum(nil))
	}
	return proofs, nil
}

// The roles of the two sides of a connection. They are part of the input of each proof.
const roleCaller, roleCalled = "caller", "called"

// checkProofs returns an error unless one of the proofs shows that the other side has one of the secrets. role is the
// role of the other side.
func checkProofs(state tls.ConnectionState, secrets [][]byte, role string, proofs [][]byte) error {
	want, err := prove(state, secrets, role)
	if err != nil {
		return err
	}
	for _, w := range want {
		if slices.ContainsFunc(proofs, func(proof []byte) bool { return hmac.Equal(w, proof) }) {
			return nil
		}
	}
	return Refuse("the keyfiles of the two nodes have no root key in common: " +
		"every node needs a copy of the cluster's keyfile")
}

// memberOf checks the other side's certificate and returns the member that the certificate names. It refuses a member of
// another cluster, but returns it too if the authority has signed its certificate.
func (i *Identity) memberOf(state tls.ConnectionState) (authority.Member, error) {
	if len(state.PeerCertificates) == 0 {
		return authority.Member{}, Refuse("the other node presented no certificate")
	}
	m, err := authority.MemberOf(state.PeerCertificates[0], i.Authority)
	if err != nil {
		return authority.Member{}, Refuse("%v", err)
	}
	if m.Cluster != i.Member.Cluster {
		return m, Refuse("the nodes belong to different clusters, %x and %x", m.Cluster,
			i.Member.Cluster)
	}
	return m, nil
}

// Call performs the caller's side of the handshake on a new connection to the given node. Node id 0 accepts any member.
// Call returns the TLS connection and the Peer that answered.
//
// The purpose TALK means that the connection stays open for gRPC calls. With CHECK_IN, the caller only asks whether the
// called node would admit it. With PROBE, the caller only asks which process answers. For these two purposes, Call
// does not consult this node's Gate, and the called node closes the connection after the handshake.
//
// If either side refuses, the error is a *RefusedError. If the called node refuses, Peer.Member still identifies it.
func (h *Handshaker) Call(
	ctx context.Context, raw net.Conn, node proto.NodeID, purpose internalpb.Purpose,
) (net.Conn, Peer, error) {
	conn := tls.Client(raw, h.cfg.Identity.tlsConfig())
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, Peer{}, fmt.Errorf("TLS: %w", err)
	}
	stop := closeOnCancel(ctx, raw)
	defer stop()
	m, err := h.cfg.Identity.memberOf(conn.ConnectionState())
	if h.isKin(m) {
		return nil, Peer{Member: m, Kinship: h.callKin(ctx, conn, Meeting{Member: m, InMembersPlace: node != 0})}, err
	}
	if err != nil {
		return nil, Peer{}, err
	}
	if node != 0 && m.Node != node {
		return nil, Peer{}, Refuse("node %d answers at the address of node %d", m.Node, node)
	}
	w, err := exchange(conn, h.cfg.Secrets, &internalpb.Hello{Process: encodeProcess(h.cfg.Self()),
		Purpose: purpose})
	if err != nil {
		return nil, Peer{Member: m}, err
	}
	p, err := decodeProcess(w.Process)
	if err != nil {
		return nil, Peer{}, err
	}
	if purpose == internalpb.Purpose_TALK {
		if err := h.cfg.Gate.Admit(ctx, m, p); err != nil {
			return nil, Peer{}, err
		}
	}
	return conn, newPeer(m, p), nil
}

// exchange sends a Hello and reads the Welcome. If that is a proven refusal, it returns it together with the error.
func exchange(
	conn *tls.Conn, secrets [][]byte, hello *internalpb.Hello,
) (w *internalpb.Welcome, err error) {
	if hello.Proofs, err = prove(conn.ConnectionState(), secrets, roleCaller); err != nil {
		return nil, err
	}
	if err := writeMessage(conn, hello); err != nil {
		return nil, fmt.Errorf("send Hello: %w", err)
	}
	w = &internalpb.Welcome{}
	if err := readMessage(conn, w, welcomeBytesMax); err != nil {
		return nil, fmt.Errorf("read Welcome: %w", err)
	}
	// Check the proof before trusting a refusal. A certificate alone is not enough, because a removed node keeps its
	// old one. Without the check, such a node could send refusals that stop other nodes from starting.
	if err := checkProofs(conn.ConnectionState(), secrets, roleCalled, w.Proofs); err != nil {
		return nil, err
	}
	if w.Refusal != "" {
		return w, &RefusedError{Reason: w.Refusal, ByPeer: true}
	}
	return w, nil
}

// answer performs the called node's side of the handshake. It does not close the connection after an error.
func (h *Handshaker) answer(raw net.Conn) (net.Conn, Peer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	config := h.cfg.Identity.tlsConfig()
	config.NextProtos = append(config.NextProtos, guestProtocol)
	conn := tls.Server(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, Peer{}, fmt.Errorf("TLS: %w", err)
	}
	stop := closeOnCancel(ctx, raw)
	defer stop()
	hello := &internalpb.Hello{}
	if err := readMessage(conn, hello, HelloBytesMax); err != nil {
		return nil, Peer{}, fmt.Errorf("read Hello: %w", err)
	}
	err := checkProofs(conn.ConnectionState(), h.cfg.Secrets, roleCaller, hello.Proofs)
	if err != nil {
		return nil, Peer{}, errors.Join(err, h.sendWelcome(conn, &internalpb.Welcome{}, err))
	}
	if conn.ConnectionState().NegotiatedProtocol == guestProtocol {
		return nil, Peer{}, h.answerGuest(ctx, conn)
	}
	if hello.Join != nil {
		// The new member certificate must be for a key that the caller owns. So ignore any key in the request, and use
		// the key from the TLS handshake, which has proved the ownership.
		hello.Join.PublicKey = nil
		if certs := conn.ConnectionState().PeerCertificates; len(certs) > 0 {
			hello.Join.PublicKey = certs[0].RawSubjectPublicKeyInfo
		}
		return nil, Peer{}, h.answerJoin(ctx, conn, hello)
	}
	from, refusal := h.admit(ctx, conn, hello)
	if h.isKin(from.Member) {
		return nil, Peer{}, h.answerKin(ctx, conn, from.Member, hello, refusal)
	}
	sendErr := h.sendWelcome(conn, &internalpb.Welcome{Process: encodeProcess(h.cfg.Self())}, refusal)
	if err := errors.Join(refusal, sendErr); err != nil {
		return nil, Peer{}, err
	}
	if hello.Purpose != internalpb.Purpose_TALK {
		return nil, Peer{}, errHandshakeOnly
	}
	return conn, from, nil
}

// sendWelcome sends w. If refusal is not nil, it sends a Welcome with the refusal's reason instead.
func (h *Handshaker) sendWelcome(
	conn *tls.Conn, w *internalpb.Welcome, refusal error,
) (err error) {
	if refusal != nil {
		w = &internalpb.Welcome{Refusal: refusal.Error(), Kinship: w.GetKinship()}
		var refused *RefusedError
		if errors.As(refusal, &refused) {
			w.Refusal = refused.Reason
		}
	}
	if w.Proofs, err = prove(conn.ConnectionState(), h.cfg.Secrets, roleCalled); err != nil {
		return err
	}
	return writeMessage(conn, w)
}

// admit checks the certificate of a caller that is not joining, and asks the Gate to admit the caller's process.
func (h *Handshaker) admit(
	ctx context.Context, conn *tls.Conn, hello *internalpb.Hello,
) (Peer, error) {
	m, err := h.cfg.Identity.memberOf(conn.ConnectionState())
	if err != nil {
		return Peer{Member: m}, err
	}
	p, err := decodeProcess(hello.Process)
	if err != nil {
		return Peer{}, err
	}
	// A probe only asks which process runs here, so the Gate is not consulted. Consulting it could deadlock: Gate.Admit
	// itself sends probes, so two nodes could each wait for the other to answer a probe.
	if hello.Purpose != internalpb.Purpose_PROBE {
		err = h.cfg.Gate.Admit(ctx, m, p)
	}
	return newPeer(m, p), err
}

// answerJoin answers a joining node. Even after a successful join it returns an error, errHandshakeOnly, so that the
// connection is closed.
func (h *Handshaker) answerJoin(
	ctx context.Context, conn *tls.Conn, hello *internalpb.Hello,
) error {
	select {
	case h.joinSlots <- struct{}{}:
		defer func() { <-h.joinSlots }()
	default:
		refusal := Refuse("too many nodes are joining at once; try again")
		return errors.Join(h.sendWelcome(conn, nil, refusal), errHandshakeOnly)
	}
	resp, err := h.cfg.Join(ctx, hello.Token, hello.Join)
	return errors.Join(h.sendWelcome(conn, &internalpb.Welcome{Join: resp}, err), errHandshakeOnly)
}

// Joiner describes a node that wants to join a cluster, and has no member certificate yet.
type Joiner struct {
	Fingerprint string // fingerprint of the cluster's authority, from the join token
	Key         *ecdsa.PrivateKey
	Secrets     [][]byte // as in Config
}

// Join asks a member for a certificate, on a new connection. hello must have Token and Join set. An error is
// usually a *RefusedError or a network error. In both cases a later attempt may succeed.
func Join(
	ctx context.Context, raw net.Conn, joiner Joiner, hello *internalpb.Hello,
) (*internalpb.JoinResponse, error) {
	selfSigned, err := authority.SelfSigned(joiner.Key)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, baseTLSConfig(joiner.Key, selfSigned))
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	stop := closeOnCancel(ctx, raw)
	defer stop()
	chain := conn.ConnectionState().PeerCertificates // the member's certificate, then the authority's
	if len(chain) != 2 || credential.Fingerprint(chain[1]) != joiner.Fingerprint {
		return nil, Refuse("the node that answers is not in the cluster that made the join token")
	}
	m, err := authority.MemberOf(chain[0], chain[1])
	if err != nil {
		return nil, Refuse("%v", err)
	}
	w, err := exchange(conn, joiner.Secrets, hello)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(w.Join.GetAuthority(), chain[1].Raw) ||
		!bytes.Equal(w.Join.GetClusterId(), m.Cluster[:]) {
		return nil, Refuse("the join response and the node's certificate name different clusters")
	}
	return w.Join, nil
}

// closeOnCancel closes conn if ctx ends before stop is called. Closing unblocks the pending reads and writes on conn.
func closeOnCancel(ctx context.Context, conn net.Conn) (stop func() bool) {
	return context.AfterFunc(ctx,
		func() { _ = conn.Close() })
}

func encodeProcess(p Process) *internalpb.Process {
	return &internalpb.Process{Boot: p.Boot[:], Generation: p.Generation, History: []byte(p.History),
		Node: p.Info}
}

func decodeProcess(p *internalpb.Process) (out Process, err error) {
	if len(p.GetBoot()) != len(out.Boot) {
		return out, Refuse("the other node did not identify its process")
	}
	copy(out.Boot[:], p.Boot)
	out.Generation, out.History, out.Info = p.Generation, string(p.History), p.Node
	return out, nil
}

// writeMessage writes one message, preceded by its length in 4 bytes, big endian.
func writeMessage(w io.Writer, m gproto.Message) error {
	b, err := gproto.Marshal(m)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

// readMessage reads a message that writeMessage wrote. It fails if the message has more than limit bytes.
func readMessage(r io.Reader, m gproto.Message, limit uint32) error {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > limit {
		return fmt.Errorf("the message has %d bytes, but the limit is %d", n, limit)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return gproto.Unmarshal(b, m)
}
