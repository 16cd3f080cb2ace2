package doctor

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	callsAtOnce = 32
	// certificateLeftMin is half of the lifetime that is left when a node renews its certificate.
	certificateLeftMin = authority.ServerLifetime / 6
)

// Admin is the part of *client.Admin that the checks use.
type Admin interface {
	Status(context.Context) (*vipkvpb.StatusResponse, error)
	UpgradeStatus(context.Context) (*vipkvpb.Upgrade, error)
	ListSettings(context.Context) (*vipkvpb.Settings, error)
	ListRootKeys(context.Context) ([]*vipkvpb.RootKeyInfo, error)
	Authority(context.Context) (*vipkvpb.Authority, error)
	ListBackups(context.Context) (*vipkvpb.ListBackupsResponse, error)
	ListTenants(context.Context) ([]*vipkvpb.Tenant, error)
	ListRoles(ctx context.Context, tenant string) ([]*vipkvpb.Role, error)
}

// Cluster says how to reach a cluster.
type Cluster struct {
	Admin Admin
	// Endpoints are the addresses that the user has given.
	Endpoints []string
	// Probe asks the node at one address who it is; see client.Client.Probe.
	Probe func(ctx context.Context, address string) client.EndpointState
	// CertificateEnd returns the expiry of the certificate at an address. It is nil for a cluster without TLS.
	CertificateEnd func(ctx context.Context, address string) (time.Time, error)
	// StartCommand, if set, returns the command that starts a node, in place of that for systemd. node may be 0.
	StartCommand func(node uint64) string
}

// CheckCluster checks a running cluster. local is the node on this machine, or the zero value. It returns an error only
// if the credential is refused or ctx ends.
func (r *Report) CheckCluster(ctx context.Context, c Cluster, local Member) error {
	s, err := c.Admin.Status(ctx)
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied || ctx.Err() != nil {
		return err
	}
	if err != nil {
		r.addProblem(c.adapt(problem.New(problem.NoAnswer, 0, "no node gives the cluster's status: "+status.Convert(err).Message()), 0))
		r.checkEndpoints(ctx, c)
		return nil
	}
	r.check("health")
	r.check("clocks")
	live := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *vipkvpb.Node) bool {
		return n.State != vipkvpb.NodeState_NODE_STATE_LIVE
	})
	// A cluster of one or two nodes is sound if its ranges have all replicas that it can give them.
	small := len(s.Nodes) < 3 && len(live) == len(s.Nodes) && s.UnderReplicated == 0
	for i, text := range s.Problems {
		switch {
		case i >= len(s.ProblemDetails):
			r.addProblem(problem.New(problem.Other, 0, text))
		case small && s.ProblemDetails[i].Kind == string(problem.Replicas):
			r.Note("%s. With fewer than three nodes, the cluster does not survive the loss of one", text)
		default:
			r.addProblem(c.adapt(s.ProblemDetails[i], len(live)))
		}
	}
	if s.Survival != nil {
		r.Note("the cluster %s", locality.Survives(s.Survival))
	}
	r.Notes = append(r.Notes, s.Warnings...)
	r.checkNodes(ctx, c, live)
	r.checkStandby(s.Standby)
	if s.PlacementLeaderNode == 0 {
		r.Note("space, versions, settings, keys, roles and backups were not checked, because the placement driver does not answer")
		return nil
	}
	if local.Cluster != "" && local.Cluster != s.ClusterId {
		r.Note("the node on this machine belongs to cluster %s, and the endpoints to %s", local.Cluster, s.ClusterId)
		local = Member{}
	}
	for _, err := range []error{
		r.checkVersions(ctx, c.Admin, live), r.checkSettings(ctx, c.Admin, live), r.checkKeys(ctx, c.Admin, local, s.Standby != nil),
		r.checkRoles(ctx, c.Admin), r.checkBackups(ctx, c.Admin),
	} {
		if err != nil {
			r.check("health")("Run the command again, with a longer --timeout.", "a check did not finish: %v", err)
		}
	}
	r.checkCredentials(s.ExpiringCredentials)
	return ctx.Err()
}

func (r *Report) addProblem(p *vipkvpb.Problem) {
	check := "health"
	switch problem.Kind(p.Kind) {
	case problem.NodeClock, problem.TimeBehind, problem.TimeUnsure:
		check = "clocks"
	case problem.NodeFullDisk:
		check = "space"
	case problem.KeyService:
		check = keyServicesCheck
	default:
	}
	r.check(check)(p.Remedy+" Command: "+p.Command, "%s", p.Text)
}

// checkEndpoints says what each endpoint sees of a cluster that gives no status.
func (r *Report) checkEndpoints(ctx context.Context, c Cluster) {
	found := r.check("reachability")
	for i, s := range each(c.Endpoints, func(address string) client.EndpointState { return c.Probe(ctx, address) }) {
		if s.Err != nil {
			found("Correct --endpoints, or start that node. vipkv doctor --config FILE on its machine says why it cannot start.",
				"%s does not answer: %s", c.Endpoints[i], status.Convert(s.Err).Message())
		} else if len(s.Unreached) > 0 {
			found("Start these nodes, or repair the network between the peer ports.",
				"node %d gets no answer from the nodes %v", s.Node, s.Unreached)
		}
	}
}

// each calls f for several items at a time, and returns the results in order.
func each[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var g errgroup.Group
	g.SetLimit(callsAtOnce)
	for i, item := range items {
		g.Go(func() error { results[i] = f(item); return nil })
	}
	_ = g.Wait() // no function fails
	return results
}

// checkNodes checks that a client on this machine can use each live node.
func (r *Report) checkNodes(ctx context.Context, c Cluster, live []*vipkvpb.Node) {
	type result struct {
		client.EndpointState
		end time.Time
	}
	found := r.check("reachability")
	for i, s := range each(live, func(n *vipkvpb.Node) (s result) {
		if s.EndpointState = c.Probe(ctx, n.ClientAddress); s.Err == nil && c.CertificateEnd != nil {
			s.end, s.Err = c.CertificateEnd(ctx, n.ClientAddress)
		}
		return s
	}) {
		n := live[i]
		switch {
		case s.Err != nil:
			found("Open its client port to this machine, or start it with an --advertise address that clients can reach.",
				"node %d is live, but does not answer at %s: %s", n.Id, n.ClientAddress, status.Convert(s.Err).Message())
		case s.Node != 0 && s.Node != n.Id:
			found("Start each node with an --advertise address that leads only to it.",
				"node %d announces %s, but node %d answers there", n.Id, n.ClientAddress, s.Node)
		case c.CertificateEnd != nil:
			if found := r.check("certificates"); time.Until(s.end) < certificateLeftMin {
				found("Check this machine's clock. If it is right, the node's log says why the renewal fails.",
					"the certificate of node %d ends at %s, and should have been renewed", n.Id, s.end.UTC().Format(time.RFC3339))
			}
		}
	}
}

// CertificateEnd is the value for Cluster.CertificateEnd.
func CertificateEnd(ctx context.Context, address string) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	// The connection carries no data, and Cluster.Probe has verified the server.
	config := &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	if err != nil {
		return time.Time{}, err
	}
	defer conn.Close()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0].NotAfter, nil
}

// differences describes the values that the nodes have, or returns "" if all have the same.
func differences(nodes []*vipkvpb.Node, value func(*vipkvpb.Node) string) string {
	ids := map[string][]uint64{}
	for _, n := range nodes {
		ids[value(n)] = append(ids[value(n)], n.Id)
	}
	if len(ids) < 2 {
		return ""
	}
	var parts []string
	for _, v := range slices.Sorted(maps.Keys(ids)) {
		parts = append(parts, fmt.Sprintf("%s on the nodes %v", v, ids[v]))
	}
	return strings.Join(parts, ", ")
}

func (r *Report) checkVersions(ctx context.Context, admin Admin, live []*vipkvpb.Node) error {
	u, err := admin.UpgradeStatus(ctx)
	if err != nil {
		return err
	}
	found := r.check("versions")
	if text := differences(live, func(n *vipkvpb.Node) string { return n.Version }); text != "" {
		found("Replace the older binaries, one node at a time. Command: vipkv upgrade status", "the binaries differ: %s", text)
	} else if u.Version < u.Available {
		found("When you no longer want to go back, finish the upgrade. Command: vipkv upgrade finish",
			"the cluster is at version %d, and its binaries know version %d", u.Version, u.Available)
	}
	return nil
}

// checkSettings checks the settings, and the nodes' free space, whose limit is a setting.
func (r *Report) checkSettings(ctx context.Context, admin Admin, live []*vipkvpb.Node) error {
	all, err := admin.ListSettings(ctx)
	if err != nil {
		return err
	}
	found := r.check("settings")
	for _, s := range all.Settings {
		valueOn := func(n *vipkvpb.Node) string {
			if pin, ok := n.Pins[s.Name]; ok {
				return pin
			}
			return s.Value
		}
		if s.Name == "disk-reserve-bytes" { // may differ, as the disks do
			r.checkSpace(live, valueOn)
			continue
		}
		overrides := s.Changed && slices.ContainsFunc(live, func(n *vipkvpb.Node) bool { return valueOn(n) != s.Value })
		unpin := "Take --set " + s.Name + " from the nodes that have it, and restart them. Command: vipkv config list"
		switch text := differences(live, valueOn); {
		case s.Effect == vipkvpb.SettingEffect_SETTING_EFFECT_NODE || s.Name == "load-capacity": // describe the machine
		case text != "":
			found(unpin, "%s differs: %s", s.Name, text)
		case overrides:
			found(unpin, "%s is set to %s, but all nodes pin another value", s.Name, s.Value)
		}
		if len(s.Restart) > 0 {
			found("Restart these nodes, one at a time. Command: vipkv node ok-to-stop ID",
				"the nodes %v use an earlier value of %s", s.Restart, s.Name)
		}
	}
	return nil
}

// checkSpace finds the disks that are about to reach their reserve. The status has those that have reached it.
func (r *Report) checkSpace(live []*vipkvpb.Node, setting func(*vipkvpb.Node) string) {
	found := r.check("space")
	for _, n := range live {
		bytes, _ := input.ParseSize(setting(n)) // 0 for "auto"
		if reserve := reserveOf(bytes, n.DiskBytes); reserve <= n.DiskFreeBytes && n.DiskFreeBytes < reserve+reserve/2 {
			found("Free or enlarge the disk, or add nodes. Command: vipkv capacity",
				"node %d has %d MiB free, and takes no new data below %d MiB", n.Id, n.DiskFreeBytes>>20, reserve>>20)
		}
	}
}

func (r *Report) checkKeys(ctx context.Context, admin Admin, local Member, paired bool) error {
	keys, err := admin.ListRootKeys(ctx)
	if err != nil {
		return err
	}
	found := r.check("root keys")
	for _, k := range keys {
		active := k.State == vipkvpb.RootKeyState_ROOT_KEY_STATE_ACTIVE
		if active && local.Keyfile != nil && !local.Keyfile.Has(k.Fingerprint) {
			found("Copy the keyfile from a running node.", "this machine's keyfile lacks the cluster's root key %s (%s)",
				k.Id, k.Fingerprint)
		}
		if len(k.MissingOn) > 0 {
			found("Give all nodes the same keyfile, and restart those on which it changes. Command: vipkv cluster root-key list",
				"the keyfiles differ: the nodes %v lack the root key %s", k.MissingOn, k.Id)
		}
	}
	a, err := admin.Authority(ctx)
	if err == nil && a.OldFingerprint != "" && paired && !a.Replaced {
		r.Note("an older authority is still trusted, as after each pairing, and %d credentials name it", a.OldCredentials)
	} else if err == nil && a.OldFingerprint != "" {
		r.check("certificates")("Replace these credentials, and then end the old authority; see vipkv cluster authority --help.",
			"the replaced authority is still trusted, and %d credentials name it", a.OldCredentials)
	}
	return err
}
