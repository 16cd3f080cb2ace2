package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// moveTime is how long the fake cluster takes to move a node's replicas.
const moveTime = 20 * time.Second

// world is a namespace of Kubernetes, and the cluster in it. make test-deploy runs the real ones.
type world struct {
	*Release
	objects   map[string]*object // by kind/name
	forbidden bool
	immutable bool // of all Secrets

	nodes   []*vipkvpb.Node
	leaving map[uint64]time.Time // when the node began to lose its replicas
	tokens  int
	created int // credentials
}

// story runs a test in virtual time, with a running release of so many pods. Zero is an empty namespace.
func story(t *testing.T, name string, pods int, test func(*testing.T, *world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{objects: map[string]*object{}, leaving: map[uint64]time.Time{}}
			w.Release = &Release{Name: "kv", AdminSecret: "kv-admin", Logger: slog.New(slog.DiscardHandler),
				API:     &API{server: "https://api", namespace: "db", transport: w, token: func() ([]byte, error) { return nil, nil }},
				Connect: func(context.Context, string) (Cluster, error) { return w, nil }}
			if pods > 0 {
				w.add("secrets/kv-admin").Data[credentialKey] = []byte("admin")
				w.add("secrets/kv-keyfile").Data[keyfileKey] = []byte("keys")
				w.add("statefulsets/kv").Spec.Replicas = pods
			}
			for i := range pods {
				pod := fmt.Sprint("kv-", i)
				w.add("pods/" + pod).Status.Conditions = []condition{{"Ready", "True"}}
				w.add("persistentvolumeclaims/data-" + pod)
				w.addNode(pod)
			}
			test(t, w)
		})
	})
}

// within returns a context that ends after a time.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// expect fails unless err contains want. An empty want stands for no error.
func expect(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Fatalf("have %v, want %q", err, want)
	}
}

func (w *world) add(path string) *object {
	_, name, _ := strings.Cut(path, "/")
	w.objects[path] = &object{Metadata: metadata{Name: name, ResourceVersion: "1",
		Labels: map[string]string{"app.kubernetes.io/name": "vipkv", "app.kubernetes.io/instance": "kv"}}, Data: map[string][]byte{}}
	if strings.HasPrefix(path, "statefulsets/") {
		w.objects[path].Spec.Selector.MatchLabels = maps.Clone(w.objects[path].Metadata.Labels)
	}
	return w.objects[path]
}

func (w *world) addNode(pod string) {
	id := uint64(len(w.nodes) + 1)
	w.nodes = append(w.nodes, &vipkvpb.Node{Id: id, StoreId: id, PeerAddress: pod + ".kv-nodes.db.svc:7401",
		State: vipkvpb.NodeState_NODE_STATE_LIVE, NewestVersion: uint32(version.Push)})
}

func (w *world) RoundTrip(req *http.Request) (*http.Response, error) {
	_, path, _ := strings.Cut(req.URL.Path, "/namespaces/db/")
	var in object
	_ = json.NewDecoder(req.Body).Decode(&in) // most requests have no body
	rec, stored := httptest.NewRecorder(), w.objects[path]
	var out any = stored
	switch {
	case w.forbidden:
		rec.WriteHeader(http.StatusForbidden)
	case req.Method == http.MethodPost && w.objects[path+"/"+in.Metadata.Name] != nil:
		rec.WriteHeader(http.StatusConflict)
	case req.Method == http.MethodPost:
		stored = w.add(path + "/" + in.Metadata.Name)
		stored.Metadata.Labels = in.Metadata.Labels
		maps.Copy(stored.Data, in.Data)
	case !strings.Contains(path, "/"):
		var items []*object
		for _, key := range slices.Sorted(maps.Keys(w.objects)) {
			selected := !req.URL.Query().Has("labelSelector") || w.objects[key].Metadata.Labels["app.kubernetes.io/instance"] == "kv"
			if strings.HasPrefix(key, path+"/") && selected {
				items = append(items, w.objects[key])
			}
		}
		out = map[string]any{"items": items}
	case stored == nil:
		rec.WriteHeader(http.StatusNotFound)
	case req.Method == http.MethodDelete:
		delete(w.objects, path)
	case req.Method == http.MethodPatch && in.Metadata.ResourceVersion != stored.Metadata.ResourceVersion:
		rec.WriteHeader(http.StatusConflict)
	case req.Method == http.MethodPatch && w.immutable:
		rec.WriteHeader(http.StatusUnprocessableEntity)
	case req.Method == http.MethodPatch:
		maps.Copy(stored.Data, in.Data)
		maps.DeleteFunc(stored.Data, func(_ string, value []byte) bool { return value == nil })
		stored.Metadata.ResourceVersion += "1"
	}
	err := json.NewEncoder(rec).Encode(out)
	return rec.Result(), err
}

func (w *world) node(id uint64) *vipkvpb.Node {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *vipkvpb.Node) bool { return n.Id == id })]
}

func (w *world) empty(id uint64) bool {
	since, ok := w.leaving[id]
	return ok && time.Since(since) >= moveTime
}

func (w *world) ListNodes(context.Context) ([]*vipkvpb.Node, error) {
	return slices.Clone(w.nodes), nil
}

func (w *world) ListRanges(context.Context, []byte, int) ([]*vipkvpb.RangeInfo, []byte, error) {
	return nil, nil, nil
}

func (w *world) CreateJoinToken(_ context.Context, _ uint64, lifetime time.Duration) (*vipkvpb.CreateJoinTokenResponse, error) {
	w.tokens++
	token := peering.Token{Fingerprint: strings.Repeat("0", 32), Expires: time.Now().Add(lifetime)}
	return &vipkvpb.CreateJoinTokenResponse{Token: token.Sign(nil), Join: []string{w.nodes[0].PeerAddress}}, nil
}

func (w *world) CreateLimitedCredential(_ context.Context, _ client.Owner, _ string, limits client.CredentialLimits) (
	*vipkvpb.CreateCredentialResponse, error,
) {
	w.created++
	return &vipkvpb.CreateCredentialResponse{Credential: "role " + limits.Role}, nil
}

func (w *world) DecommissionNode(ctx context.Context, id uint64) (*vipkvpb.Decommission, error) {
	if len(w.nodes)-len(w.leaving) <= 3 {
		return nil, status.Error(codes.FailedPrecondition, "the replicas have no other place")
	}
	w.node(id).Decommissioning, w.leaving[id] = true, time.Now()
	return w.Decommission(ctx, id)
}

func (w *world) Decommission(_ context.Context, id uint64) (*vipkvpb.Decommission, error) {
	return &vipkvpb.Decommission{Active: w.node(id).Decommissioning, Done: w.empty(id)}, nil
}

func (w *world) CancelDecommission(_ context.Context, id uint64) error {
	w.node(id).Decommissioning = false
	delete(w.leaving, id)
	return nil
}

func (w *world) MarkNodeDead(_ context.Context, id uint64) error {
	w.node(id).State, w.leaving[id] = vipkvpb.NodeState_NODE_STATE_LOST, time.Now()
	return nil
}

func (w *world) RemoveNode(_ context.Context, id uint64) (string, error) {
	if !w.empty(id) {
		return "", status.Error(codes.FailedPrecondition, "it still holds replicas")
	}
	w.nodes = slices.DeleteFunc(w.nodes, func(n *vipkvpb.Node) bool { return n.Id == id })
	delete(w.leaving, id)
	return "", nil
}
