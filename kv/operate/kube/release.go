package kube

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/stopcheck"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// The keys of the Secrets, and the start of a volume claim's name. The chart uses the same names.
const (
	keyfileKey          = "keyfile"
	credentialKey       = "credential"
	backupCredentialKey = "backup-credential"
	newClusterKey       = "new-cluster" // permits the first pod to found a cluster (I1)
	claimPrefix         = "data-"
)

// The labels by which the release's objects are found.
const nameLabel, instanceLabel = "app.kubernetes.io/name", "app.kubernetes.io/instance"

// The pause between two attempts grows from pauseMin to pauseMax, as a twentieth of the time that has passed.
const pauseMin, pauseMax = 250 * time.Millisecond, 5 * time.Second

var (
	// ErrRefused means that a change of the release is not safe, and that waiting does not help.
	ErrRefused = errors.New("refused")
	// ErrTimeout means that the context ended during a wait. The error that wraps it names what was waited for.
	ErrTimeout = errors.New("gave up waiting")

	errNoCredential = errors.New("the cluster is not founded yet, or the admin Secret has lost its credential")
)

// Cluster is the part of client.Admin that this package uses.
type Cluster interface {
	stopcheck.Cluster
	CreateJoinToken(ctx context.Context, node uint64, lifetime time.Duration) (*vipkvpb.CreateJoinTokenResponse, error)
	CreateLimitedCredential(ctx context.Context, owner client.Owner, label string, limits client.CredentialLimits) (
		*vipkvpb.CreateCredentialResponse, error)
	DecommissionNode(ctx context.Context, node uint64) (*vipkvpb.Decommission, error)
	Decommission(ctx context.Context, node uint64) (*vipkvpb.Decommission, error)
	CancelDecommission(ctx context.Context, node uint64) error
	MarkNodeDead(ctx context.Context, node uint64) error
	RemoveNode(ctx context.Context, node uint64) (peerAddress string, err error)
}

// Release is an installation of the chart. All fields are required.
type Release struct {
	API *API
	// Name is the name of the release, and of its first StatefulSet.
	Name string
	// AdminSecret names the Secret with the cluster's credentials.
	AdminSecret string
	// Connect returns a client of the cluster with an admin credential. It is called for each attempt.
	Connect func(ctx context.Context, credential string) (Cluster, error)
	Logger  *slog.Logger
}

// Size is the number of pods of each StatefulSet, by its name.
type Size map[string]int

// has reports whether a pod exists at this size.
func (s Size) has(pod string) bool {
	set, ordinal := splitPod(pod)
	return ordinal < s[set]
}

// splitPod returns the StatefulSet and the ordinal in a pod's name. For other names, the set is empty.
func splitPod(pod string) (set string, ordinal int) {
	i := strings.LastIndexByte(pod, '-')
	ordinal, err := strconv.Atoi(pod[i+1:])
	if i < 0 || err != nil {
		return "", 0
	}
	return pod[:i], ordinal
}

// podOf returns the pod of a node, or "" if the node runs outside the release.
func (r *Release) podOf(n *vipkvpb.Node) string {
	pod, domain, _ := strings.Cut(n.PeerAddress, ".")
	if !strings.HasPrefix(domain, r.Name+"-nodes."+r.API.namespace+".svc") {
		return ""
	}
	return pod
}

// list returns the objects of a kind that have the release's labels. The pods of jobs have other labels.
func (r *Release) list(ctx context.Context, kind string) ([]object, error) {
	var list struct{ Items []object }
	selector := url.QueryEscape(nameLabel + "=vipkv," + instanceLabel + "=" + r.Name)
	err := r.API.call(ctx, http.MethodGet, kind+"?labelSelector="+selector, nil, &list)
	return list.Items, err
}

// claims returns the volume claims with the release's labels, and those that its StatefulSets would adopt by their names.
// A claim that a user has made for an existing volume has no labels.
func (r *Release) claims(ctx context.Context, wanted Size) ([]object, error) {
	var list struct{ Items []object }
	err := r.API.call(ctx, http.MethodGet, "persistentvolumeclaims", nil, &list)
	return slices.DeleteFunc(list.Items, func(claim object) bool {
		pod, named := strings.CutPrefix(claim.Metadata.Name, claimPrefix)
		set, _ := splitPod(pod)
		return (!named || wanted[set] == 0) && !r.owns(claim.Metadata.Labels)
	}), err
}

func (r *Release) owns(labels map[string]string) bool {
	return labels[nameLabel] == "vipkv" && labels[instanceLabel] == r.Name
}

// size returns the size that the StatefulSets ask for now. It finds them by their selectors, which cannot change. Their
// own labels can: Argo CD may put its application's name there.
func (r *Release) size(ctx context.Context) (Size, error) {
	var sets struct{ Items []object }
	err := r.API.call(ctx, http.MethodGet, "statefulsets", nil, &sets)
	size := Size{}
	for _, set := range sets.Items {
		if r.owns(set.Spec.Selector.MatchLabels) && !set.deleting() {
			size[set.Metadata.Name] = set.Spec.Replicas
		}
	}
	return size, err
}

// connect returns the admin Secret, and a client with its credential. If the Secret has none, connect returns the Secret
// and errNoCredential.
func (r *Release) connect(ctx context.Context) (*object, Cluster, error) {
	secret, err := r.API.secret(ctx, r.AdminSecret)
	if err != nil {
		return nil, nil, err
	}
	if secret == nil {
		return nil, nil, errors.New(r.adminSecretMissing())
	}
	credential := strings.TrimSpace(string(secret.Data[credentialKey]))
	if credential == "" {
		return secret, nil, errNoCredential
	}
	cluster, err := r.Connect(ctx, credential)
	return secret, cluster, err
}

func (r *Release) adminSecretMissing() string {
	return fmt.Sprintf("the Secret %s is missing: create it with an admin credential of the cluster under the key %q",
		r.AdminSecret, credentialKey)
}

func (r *Release) credentialMissing() string {
	return fmt.Sprintf("the Secret %s has no %q: put an admin credential of the cluster there", r.AdminSecret, credentialKey)
}

// repeat calls attempt until it succeeds, fails with ErrRefused, or ctx ends. It logs each new reason to wait.
func (r *Release) repeat(ctx context.Context, attempt func() error) error {
	began, reason := time.Now(), ""
	for {
		err := attempt()
		if err == nil || errors.Is(err, ErrRefused) {
			return err
		}
		if reason == "" || err.Error() != reason && ctx.Err() == nil {
			reason = err.Error()
			r.Logger.Info("waiting", "reason", reason)
		}
		if (wait.Real{}).Sleep(ctx, min(max(time.Since(began)/20, pauseMin), pauseMax)) != nil {
			return fmt.Errorf("%w: %s", ErrTimeout, reason)
		}
	}
}
