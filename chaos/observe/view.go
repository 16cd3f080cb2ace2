package observe

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// ReportAgeMax is how stale a cluster's status and list of ranges can be, because they come from the nodes' heartbeats.
const ReportAgeMax = 2 * time.Second

const (
	pollEvery     = 100 * time.Millisecond
	statusTimeout = 10 * time.Second // for one poll of the status
)

// Cluster is the interface through which a View finds the nodes of a cluster. Nodes are numbered from 1, and a
// node's number is also the id of its store.
type Cluster interface {
	// ClientOptions returns the options of a client that knows all nodes, without a credential.
	ClientOptions() client.Options
	// Running reports whether node n runs.
	Running(n int) bool
}

// View observes a Cluster and holds its clients. Only one goroutine may use it.
type View struct {
	AdminFile string // the file to which node 1 must write the admin credential

	cluster Cluster
	timeout time.Duration             // for the Wait methods that have no limit parameter
	opened  []*client.Client          // for CloseClients
	admin   *client.Client            // nil until it is needed
	tenants map[string]*client.Client // by name
}

// New returns a view of a cluster whose files are in dir. limit is the timeout of the waiting
// methods that have no limit parameter.
func New(c Cluster, dir string, limit time.Duration) *View {
	return &View{AdminFile: filepath.Join(dir, "admin.credential"), cluster: c, timeout: limit,
		tenants: map[string]*client.Client{}}
}

// Status returns the cluster's own status report.
func (v *View) Status(ctx context.Context) (*vipkvpb.StatusResponse, error) {
	a, err := v.Admin(ctx)
	if err != nil {
		return nil, err
	}
	return a.Status(ctx)
}

// WaitStatus is like WaitFor, for a condition on the cluster's status. It retries failed requests.
func (v *View) WaitStatus(ctx context.Context, limit time.Duration, label string,
	check func(*vipkvpb.StatusResponse) string) error {
	return WaitFor(ctx, limit, label, func() (string, error) {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		s, err := v.Status(ctx)
		if err != nil {
			return "no answer: " + err.Error(), nil
		}
		return check(s), nil
	})
}

// LiveNodes returns the ids of the nodes that the cluster counts as live.
func LiveNodes(s *vipkvpb.StatusResponse) (ids []int) {
	for _, n := range s.Nodes {
		if n.State == vipkvpb.NodeState_NODE_STATE_LIVE {
			ids = append(ids, int(n.Id))
		}
	}
	return ids
}

// UnhealthyReason returns the first reason why a cluster is not healthy, or "". A healthy cluster has at least the
// given number of live nodes, and each of its ranges has a leader and all its replicas.
func UnhealthyReason(s *vipkvpb.StatusResponse, live int) string {
	switch have := len(LiveNodes(s)); {
	case have < live:
		return fmt.Sprintf("%d of %d nodes are live", have, live)
	case s.Ranges == 0:
		return "the cluster has no ranges"
	case s.WithoutLeader > 0:
		return fmt.Sprintf("%d ranges have no leader", s.WithoutLeader)
	case slices.ContainsFunc(s.Nodes, func(n *vipkvpb.Node) bool {
		return n.State == vipkvpb.NodeState_NODE_STATE_UNKNOWN
	}):
		return "a node has not reported yet, so its replicas may be missing"
	case s.UnderReplicated > 0:
		return fmt.Sprintf("%d ranges have too few replicas", s.UnderReplicated)
	}
	return ""
}

// Listens reports whether addr accepts a TCP connection within a second.
func Listens(ctx context.Context, addr string) bool {
	d := net.Dialer{Timeout: time.Second}
	conn, err := d.DialContext(ctx, "tcp", addr)
	return err == nil && conn.Close() == nil
}

// WaitFor calls check until check returns an empty string or the time limit has passed. A non-empty string is the
// reason why the wait must continue. An error from check ends the wait at once. label describes the wait, and is the
// prefix of any error that WaitFor returns.
func WaitFor(ctx context.Context, limit time.Duration, label string,
	check func() (string, error)) (err error) {
	var why string
	done := Poll(ctx, limit, func() bool {
		why, err = check()
		return why == "" || err != nil
	})
	if !done {
		err = fmt.Errorf("%w: %s", cmp.Or(ctx.Err(), fmt.Errorf("gave up after %v", limit)), why)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", label, err)
	}
	return nil
}

// Poll calls done until it returns true, the limit has passed, or ctx ends. It returns the last result of done.
func Poll(ctx context.Context, limit time.Duration, done func() bool) bool {
	for until := time.Now().Add(limit); !done(); {
		if time.Now().After(until) || Sleep(ctx, pollEvery) != nil {
			return false
		}
	}
	return true
}

// Sleep waits for d. It returns early with an error if ctx ends.
func Sleep(ctx context.Context, d time.Duration) error { return wait.Real{}.Sleep(ctx, d) }
