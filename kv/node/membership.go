package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/backoff"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	// idlePollInterval is the time between two checks of the node's directories while the node waits for an operator.
	idlePollInterval = 200 * time.Millisecond
	// retryMin and retryMax bound the pause after a failed attempt to join or to check in.
	retryMin = 200 * time.Millisecond
	retryMax = 15 * time.Second
	// joinTimeout bounds one attempt to join.
	joinTimeout = 5 * time.Second
)

// situation describes the state of a node's data and identity directories, and the operator's instruction, if any.
type situation struct {
	store       *engine.Identity  // nil: the data directory is empty, or its creation was interrupted
	member      *peering.Identity // the node's identity; nil if it is not a member
	pending     *peering.Identity // the identity of a node that is joining; nil: none
	instruction identity.Instruction
	// credentialFile is Config.AdminCredentialOut if that file exists, and otherwise "". The file shows that this
	// machine has created a cluster before, so Config.Init is then refused. An explicit instruction in the identity
	// directory is still obeyed: if there is one, this field is left empty.
	credentialFile string
}

// step is a node's next step on its way to membership.
type step uint8

const (
	idle    step = iota // wait for an operator
	ready               // nothing to do: the node is a member
	confirm             // call identity.Dir.Confirm to complete an interrupted create or join
	create              // make a new cluster
	join                // ask a cluster to admit this node as a new member
	renew               // the node has its data but lost its key: ask for a new certificate
)

// next returns the next step. If the step is idle, reason explains the problem and its solution.
func (s situation) next() (next step, reason string) {
	switch {
	case s.store == nil && s.member != nil:
		return idle, fmt.Sprintf("the data directory is empty, but this machine is %v: if its disk is "+
			"not mounted, mount it; if the data is lost, remove the identity directory and let the node "+
			"join anew", s.member.Member)
	case s.store == nil && s.instruction.Init && s.credentialFile != "":
		return idle, fmt.Sprintf("there is neither data nor an identity here, but %s shows that this "+
			"machine has made a cluster before: if a disk is not mounted, mount it; to make another "+
			"cluster, move that file away", s.credentialFile)
	case s.store == nil && s.instruction.Init:
		return create, ""
	case s.store == nil && s.instruction.Token != "":
		return join, ""
	case s.store == nil:
		return idle, "the data directory is empty: make a new cluster with `vipkv cluster init`, or " +
			"join one with `vipkv node join`"
	case s.member != nil && belongs(s.store, s.member):
		if t, err := peering.ParseToken(s.instruction.Token); err == nil &&
			t.Fingerprint != credential.Fingerprint(s.member.Authority) {
			return idle, fmt.Sprintf("the join token is for another cluster, but this machine is %v: to "+
				"give up its data and join, remove the data directory and the identity directory; to keep it, "+
				"remove the token", s.member.Member)
		}
		return ready, ""
	case s.member != nil:
		return idle, fmt.Sprintf("the data directory belongs to node %d of cluster %x, but this machine "+
			"is %v: use a data directory and an identity directory of the same node",
			s.store.NodeID, s.store.ClusterID, s.member.Member)
	case s.pending != nil && s.pending.Certificate != nil && belongs(s.store, s.pending):
		return confirm, ""
	case s.instruction.Token != "":
		return renew, ""
	}
	return idle, fmt.Sprintf("the data directory belongs to node %d, but its key is not on this "+
		"machine: put the identity directory back, or get a new key with `vipkv node join-token create "+
		"--node %d` and `vipkv node join`",
		s.store.NodeID, s.store.NodeID)
}

// belongs reports whether the store and the node's identity have the same cluster, node and store ids.
func belongs(store *engine.Identity, id *peering.Identity) bool {
	m := id.Member
	return store.ClusterID == m.Cluster && store.NodeID == m.Node && store.StoreID == m.Store
}

// readSituation returns the current situation. It opens the store if there is one, and changes nothing.
func (n *Node) readSituation() (s situation, err error) {
	if n.engine == nil {
		exists, err := engine.IsStore(n.cfg.FS, n.cfg.DataDir)
		if err != nil {
			return s, err
		}
		if exists {
			if err := n.openEngine(); err != nil {
				return s, err
			}
		}
	}
	if n.engine != nil {
		id, err := engine.ReadIdentity(n.engine)
		switch {
		case err == nil:
			s.store = &id
			if err := checkKeyfile(n.engine, n.keyfile); err != nil {
				return s, err
			}
			if err := checkNotRestoring(n.engine); err != nil {
				return s, err
			}
		case !errors.Is(err, engine.ErrNoIdentity):
			return s, err
		}
	}
	if s.member, err = n.identityDir.Member(); err != nil {
		return s, err
	}
	if s.pending, err = n.identityDir.Pending(); err != nil {
		return s, err
	}
	if s.instruction, err = n.identityDir.Instruction(); err == nil && !s.instruction.IsSet() {
		s.instruction = identity.Instruction{Init: n.cfg.Init, Join: n.cfg.Join, Token: n.cfg.JoinToken}
		if _, err := os.Stat(n.cfg.AdminCredentialOut); err == nil {
			s.credentialFile = n.cfg.AdminCredentialOut
		}
	}
	return s, err
}

// joinPause returns the pause after a failed attempt to join or to check in, given the number of earlier failures.
func joinPause(earlier int) time.Duration {
	return backoff.Policy{Min: retryMin, Max: retryMax}.Pause(earlier)
}

// becomeMember returns when the node is a member of a cluster. It makes or joins a cluster if necessary, and waits for
// an operator as long as it takes.
func (n *Node) becomeMember(ctx context.Context) error {
	for failures := 0; ; {
		s, err := n.readSituation()
		if err != nil {
			return err
		}
		next, waitReason := s.next()
		switch next {
		case ready:
			n.id = s.member
			if s.instruction.Init {
				return nil // writeAdminCredential still needs the instruction, and removes it
			}
			return n.identityDir.ClearInstruction()
		case confirm:
			err = n.identityDir.Confirm()
		case create:
			err = n.createCluster()
		case join, renew:
			err = n.join(ctx, s)
			var refused *peering.RefusedError
			if errors.As(err, &refused) || errors.Is(err, errNoAnswer) {
				waitReason, err = err.Error(), nil
			}
		}
		if err != nil {
			return err
		}
		if waitReason == "" {
			continue
		}
		n.setWaitReason(waitReason)
		sleep := idlePollInterval
		if next != idle {
			sleep = joinPause(failures)
			failures++
		}
		if err := (wait.Real{}).Sleep(ctx, sleep); err != nil {
			return err
		}
	}
}

// setWaitReason reports why the node does not serve: once in the log, and in /readyz for as long as the node waits.
func (n *Node) setWaitReason(why string) {
	if old := n.waitReason.Swap(&why); old == nil || *old != why {
		n.log.Warn("the node waits: " + why)
	}
}

// createCluster makes a new cluster with this node as its only member. It writes the store's identity after
// everything else in the store, and the node's own identity last, so a crash is harmless (I2).
func (n *Node) createCluster() error {
	if err := n.openEngine(); err != nil {
		return err
	}
	id, err := n.identityDir.EnsurePending()
	if err != nil {
		return err
	}
	first, signer, err := member.Bootstrap(n.engine, n.system, n.self())
	if err != nil {
		return err
	}
	pub, err := authority.PublicKey(id.Key)
	if err != nil {
		return err
	}
	cert, err := signer.SignMember(pub, first)
	if err != nil {
		return err
	}
	if _, err := n.identityDir.Certify(cert, signer.Certificate()); err != nil {
		return err
	}
	if err := writeIdentity(n.engine, n.keyfile, first, n.cfg.newestVersion()); err != nil {
		return err
	}
	n.founder = true
	n.log.Info("a new cluster was made", "cluster", fmt.Sprintf("%x", first.Cluster))
	return n.identityDir.Confirm()
}

// errNoAnswer means that no node answered an attempt to join.
var errNoAnswer = errors.New("cannot join yet, since no node of the cluster answers")

// join asks the cluster for a member certificate. If the data directory has a store, the certificate is for that
// store's node. Otherwise it is for a new node.
func (n *Node) join(ctx context.Context, s situation) error {
	token, err := peering.ParseToken(s.instruction.Token)
	if err != nil {
		return &peering.RefusedError{Reason: err.Error()}
	}
	id, err := n.identityDir.EnsurePending()
	if err != nil {
		return err
	}
	req := &internalpb.JoinRequest{Node: n.self()}
	if req.PublicKey, err = authority.PublicKey(id.Key); err != nil {
		return err
	}
	if s.store != nil {
		req.Node.NodeId = uint64(s.store.NodeID)
	}
	hello := &internalpb.Hello{Join: req, Token: s.instruction.Token}
	resp, err := n.joinAny(ctx, s.instruction.Join, func(ctx context.Context,
		raw net.Conn) (*internalpb.JoinResponse, error) {
		return peering.Join(ctx, raw, peering.Joiner{Fingerprint: token.Fingerprint, Key: id.Key,
			Secrets: n.keyfile.PeerSecrets()}, hello)
	})
	if err != nil {
		return err
	}
	return n.saveMembership(s, resp)
}

// joinAny connects to one address after the other and calls join on the connection, until a call succeeds.
func (n *Node) joinAny(
	ctx context.Context, addrs []string,
	join func(context.Context, net.Conn) (*internalpb.JoinResponse, error),
) (*internalpb.JoinResponse, error) {
	var failed []string
	var refused *peering.RefusedError
	dialer := dial.New()
	defer dialer.Close()
	for _, addr := range addrs {
		if host, _, err := net.SplitHostPort(addr); err == nil && n.cfg.Net == nil {
			// A slow look-up must not use up the attempt's time. The attempt reports an error of the look-up.
			_, _ = dialer.LookUp(ctx, host)
		}
		attempt, cancel := context.WithTimeout(ctx, joinTimeout)
		raw, err := connectFunc(dialer, n.cfg.Net)(attempt, addr)
		var resp *internalpb.JoinResponse
		if err == nil {
			resp, err = join(attempt, raw)
			_ = raw.Close() // join has returned the answer or an error
		}
		cancel()
		if err == nil {
			return resp, nil
		}
		failed = append(failed, fmt.Sprintf("%s: %v", addr, err))
		errors.As(err, &refused) // remember the latest refusal, if any
	}
	if refused != nil {
		return nil, fmt.Errorf("the cluster does not let this node in: %w", refused)
	}
	return nil, fmt.Errorf("%w: %s", errNoAnswer, strings.Join(failed, "; "))
}

// saveMembership stores the cluster's answer durably: first the certificate, then the addresses of the other nodes and
// the store's identity, last the node's own identity.
func (n *Node) saveMembership(s situation, resp *internalpb.JoinResponse) error {
	id, err := n.identityDir.Certify(resp.Certificate, resp.Authority)
	if err != nil {
		return fmt.Errorf("join: save the certificates from the cluster: %w", err)
	}
	if s.store != nil && !belongs(s.store, id) {
		return fmt.Errorf("join: the store belongs to node %d, but the certificate is for %v",
			s.store.NodeID, id.Member)
	}
	if err := n.openEngine(); err != nil {
		return err
	}
	var format version.Version
	if s.store == nil {
		if err := member.ClearRanges(n.engine); err != nil { // createCluster may have left ranges
			return err
		}
		if format, err = member.SaveJoin(n.engine, resp); err != nil {
			return err
		}
	} else {
		format = version.Of(s.store.FormatVersion) // a member follows an upgrade by its heartbeats
	}
	p, err := member.OpenPeers(n.engine)
	if err != nil {
		return err
	}
	if err := p.Update(resp); err != nil {
		return err
	}
	if err := writeIdentity(n.engine, n.keyfile, id.Member, format); err != nil {
		return err
	}
	n.log.Info("this node is a member now", "node", uint64(id.Member.Node))
	return n.identityDir.Confirm()
}

// JoinToken signs t and returns it as a join token. It needs only the keyfile and a member's identity directory, and
// contacts no node.
func JoinToken(keyfile string, identityDir identity.Dir, t peering.Token) (string, error) {
	k, err := encryption.LoadKeyfile(keyfile)
	if err != nil {
		return "", err
	}
	id, err := identityDir.Member()
	if err == nil && id == nil {
		err = fmt.Errorf("%s does not hold the identity of a cluster member", identityDir)
	}
	if err != nil {
		return "", err
	}
	t.Fingerprint = credential.Fingerprint(id.Authority)
	return t.Sign(tokenSecrets(k, id.Member.Cluster)[0]), nil
}

// joinToken returns a join token that expires after lifetime. forNode is the member that may use the token to replace
// its lost key, or 0 if the token is for a new node.
func (n *Node) joinToken(
	forNode proto.NodeID, lifetime time.Duration,
) (token string, expires time.Time) {
	t := peering.Token{Fingerprint: credential.Fingerprint(n.id.Authority), Node: forNode,
		Expires: n.calendar().Add(lifetime)}
	return t.Sign(tokenSecrets(n.keyfile, n.id.Member.Cluster)[0]), t.Expires
}

// Invite instructs a node on this machine to join a cluster. memberDir is the identity directory of an existing
// member, and joinerDir is that of the joining node. seeds lists peer addresses of the cluster. Invite does nothing if
// the joining node already belongs to a cluster.
func Invite(keyfile string, memberDir, joinerDir identity.Dir, seeds []string) error {
	if id, err := joinerDir.Member(); id != nil || err != nil {
		return err
	}
	token, err := JoinToken(keyfile, memberDir, peering.Token{Expires: time.Now().Add(time.Hour)})
	if err != nil {
		return err
	}
	return joinerDir.SetInstruction(identity.Instruction{Join: seeds, Token: token})
}

// handleJoin answers a request to join, after checking its token.
func (n *Node) handleJoin(
	ctx context.Context, token string, req *internalpb.JoinRequest,
) (*internalpb.JoinResponse, error) {
	req.Token = token
	if err := n.checkJoin(req); err != nil {
		n.recordAct(act.Act{Kind: act.Denial, Name: "Join", Outcome: "Unauthenticated"})
		return nil, err
	}
	resp, err := n.member.Join(ctx, req)
	if err == nil {
		n.recordAct(act.Act{Kind: act.Admin, Name: "Join", Outcome: act.OK,
			Details: map[string]string{"peer_address": fmt.Sprintf("%.255s", req.GetNode().GetPeerAddress())}})
	}
	return resp, err
}

// checkJoin fails unless a request to join has a public key, and a valid token for the node that it names.
func (n *Node) checkJoin(req *internalpb.JoinRequest) error {
	t, err := peering.CheckToken(req.Token, tokenSecrets(n.keyfile, n.id.Member.Cluster),
		n.calendar())
	if err != nil {
		return err
	}
	if t.Node != proto.NodeID(req.GetNode().GetNodeId()) {
		return fmt.Errorf("the join token is for %s, but the request to join is from %s",
			describeNode(t.Node), describeNode(proto.NodeID(req.GetNode().GetNodeId())))
	}
	if len(req.PublicKey) == 0 {
		return errors.New("a public key is needed to join")
	}
	return nil
}

// tokenSecrets returns the secrets that sign the join tokens of a cluster; new tokens are signed with the first. Each
// secret includes the cluster's id. A cluster made by Restore has the same keyfile and authority as the original, so
// only the different id keeps it from accepting the original's tokens.
func tokenSecrets(k *encryption.Keyfile, cluster [16]byte) [][]byte {
	secrets := k.JoinSecrets()
	for i, s := range secrets {
		secrets[i] = append(s, cluster[:]...)
	}
	return secrets
}

func describeNode(id proto.NodeID) string {
	if id == 0 {
		return "a new node"
	}
	return fmt.Sprintf("node %d", id)
}
