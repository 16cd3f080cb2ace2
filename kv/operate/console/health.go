package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// statusTimeout leaves the rest of callTimeout for asking the endpoints one by one.
const statusTimeout = 3 * time.Second

// health is the cluster's status, or why there is none.
type health struct {
	status   *vipkvpb.StatusResponse // the last one that arrived; may be nil
	err      error                   // of the last call
	problems []*vipkvpb.Problem      // outages first
	ages     problem.Ages            // of the problems that the console finds itself
	// downSince has the time of the last answer of each node that does not answer. It outlasts the placement driver.
	downSince map[uint64]int64
	members   int // 0: unknown
	checkedMs int64
}

type pageHealthKey struct{}

// withOneHealth returns the context for the parts of one page. If each asked the cache itself, one could get the answer from before
// an outage and the next that from after it, and the page would contradict itself.
func (s *source) withOneHealth(ctx context.Context) context.Context {
	return context.WithValue(ctx, pageHealthKey{}, sync.OnceValue(func() health { return s.health(ctx) }))
}

func (s *source) health(ctx context.Context) health {
	if ofPage, ok := ctx.Value(pageHealthKey{}).(func() health); ok {
		return ofPage()
	}
	h, err := fetch(ctx, &s.cache, "health", func(ctx context.Context, h health) (health, time.Duration, error) {
		limited, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		var own []*vipkvpb.Problem
		st, err := s.admin.Status(limited)
		if s.identify(limited, err); s.isTenant.Load() {
			return health{err: err}, pollInterval, nil // for a page of the cluster that is being built
		}
		if h.err, h.problems = err, nil; err != nil {
			own, h.members = s.diagnose(ctx, err)
		} else {
			h.status, h.problems, h.members = st, st.ProblemDetails, len(st.Nodes)
			for _, text := range st.Problems[min(len(st.ProblemDetails), len(st.Problems)):] {
				own = append(own, problem.New(problem.Other, 0, text))
			}
		}
		h.ages.Stamp(time.Now().UnixMilli(), own)
		h.problems = slices.Concat(h.problems, own)
		h.dateOutages(time.Now().UnixMilli())
		slices.SortStableFunc(h.problems, func(a, b *vipkvpb.Problem) int { return cmp.Compare(rank(a), rank(b)) })
		return h, pollInterval * 3 / 4, nil
	})
	h.err = cmp.Or(h.err, err)
	return h
}

// identify finds out from the result of Status whose credential the console has. A credential does not show that itself.
func (s *source) identify(ctx context.Context, statusErr error) {
	if statusErr == nil {
		s.isOperator.Store(true)
	} else if status.Code(statusErr) == codes.PermissionDenied && !s.isOperator.Load() {
		if _, err := s.cfg.Client.Access(ctx); err == nil {
			s.isTenant.Store(true)
		}
	}
}

// dateOutages renews downSince, and raises the ages of problems to it. A problem's kind and reporter change during an
// incident, and with them the age that the cluster gives.
func (h *health) dateOutages(nowMs int64) {
	before := h.downSince
	if nowMs-h.checkedMs > 3*callTimeout.Milliseconds() { // a node may have returned meanwhile
		before = nil
	}
	h.downSince, h.checkedMs = map[uint64]int64{}, nowMs
	for _, p := range h.problems {
		switch problem.Kind(p.Kind) {
		case problem.NodeDown, problem.NodeCutOff, problem.NodeDamaged, problem.NodeRefused, problem.NodeGone:
			h.downSince[p.NodeId] = min(nowMs-p.AgeMs, cmp.Or(before[p.NodeId], nowMs))
			p.AgeMs = nowMs - h.downSince[p.NodeId]
		}
	}
	for _, p := range h.problems {
		if kind := problem.Kind(p.Kind); h.quorumLost() && (kind == problem.NoDriver || kind == problem.NoAnswer) {
			p.AgeMs = max(p.AgeMs, nowMs-slices.Sorted(maps.Values(h.downSince))[(h.members-1)/2])
		}
	}
}

// quorumLost reports whether the cluster has no placement driver, and at least half of its nodes do not answer.
func (h health) quorumLost() bool {
	return !h.counted() && h.members > 0 && 2*len(h.downSince) >= h.members
}

func rank(p *vipkvpb.Problem) int {
	if p.Outage {
		return 0
	}
	return 1
}

// diagnose describes a cluster that gives no status. Endpoints answer a probe even without a quorum.
func (s *source) diagnose(ctx context.Context, err error) (problems []*vipkvpb.Problem, members int) {
	if refused(err) {
		return []*vipkvpb.Problem{problem.New(problem.Refused, 0, "the cluster refuses the console's credential: "+errorText(err))}, 0
	}
	text, unreached, answering := "the cluster gives no status", map[uint64]bool{}, map[uint64]bool{}
	for _, e := range s.cfg.Client.Probe(ctx) {
		switch members, answering[e.Node] = max(members, e.Nodes), true; {
		case e.Err != nil:
			text += fmt.Sprintf("; %s does not answer", e.Endpoint)
		case len(e.Unreached) > 0:
			text += fmt.Sprintf("; node %d reaches %d of %d nodes", e.Node, e.Nodes-len(e.Unreached), e.Nodes)
		}
		for _, id := range e.Unreached {
			unreached[id] = true
		}
	}
	problems = append(problems, problem.New(problem.NoAnswer, 0, text))
	for _, id := range slices.Sorted(maps.Keys(unreached)) {
		if !answering[id] {
			problems = append(problems, problem.New(problem.NodeCutOff, id, fmt.Sprintf("node %d does not answer", id)))
		}
	}
	return problems, members
}

func refused(err error) bool {
	return status.Code(err) == codes.Unauthenticated || status.Code(err) == codes.PermissionDenied
}

// counted reports whether the status has the placement driver's present counts.
func (h health) counted() bool { return h.err == nil && h.status.GetPlacementLeaderNode() != 0 }

// silent reports whether a node is known not to answer. A ping finds that sooner than the driver does.
func (h health) silent(n *vipkvpb.Node) bool {
	return n.State == vipkvpb.NodeState_NODE_STATE_UNREACHABLE || n.State == vipkvpb.NodeState_NODE_STATE_LOST ||
		slices.ContainsFunc(h.problems, func(p *vipkvpb.Problem) bool {
			return p.Kind == string(problem.NodeCutOff) && p.NodeId == n.Id
		})
}

func (h health) silentNodes() (ids []uint64) {
	for _, n := range h.status.GetNodes() {
		if h.silent(n) {
			ids = append(ids, n.Id)
		}
	}
	return ids
}

// verdict says in one sentence whether all is well.
type verdict struct {
	Tone     tone   `json:"tone"`
	Word     string `json:"word"`
	Sentence string `json:"sentence"`
	Problems int    `json:"problems"`
}

func (h health) verdict() verdict {
	st, n := h.status, len(h.problems)
	cause := "The cluster has " + counted(n, "problem")
	if silent := h.silentNodes(); len(silent) == 1 {
		cause = fmt.Sprintf("Node %d does not answer", silent[0])
	} else if len(silent) > 1 {
		cause = fmt.Sprintf("%d of %d nodes do not answer", len(silent), len(st.Nodes))
	}
	switch {
	case n > 0 && h.problems[0].Kind == string(problem.Refused):
		return verdict{bad, "No access", "The cluster refuses the console's credential.", n}
	case h.quorumLost():
		return verdict{bad, "No quorum", fmt.Sprintf("%d of %d nodes do not answer, so the cluster has lost its quorum: calls wait or fail.",
			len(h.downSince), h.members), n}
	case h.err != nil:
		return verdict{bad, "No answer", "The cluster does not answer.", n}
	case !h.counted():
		return verdict{bad, "Outage", cause + ", and writes wait until the system range has a quorum and a leader.", n}
	case st.WithoutQuorum > 0:
		return verdict{bad, "No quorum", fmt.Sprintf("%s, and %s of %s lack a quorum: they cannot be read or written.",
			cause, whole(float64(st.WithoutQuorum)), counted(int(st.Ranges), "range")), n}
	case st.WithoutLeader > 0:
		return verdict{bad, "Outage", fmt.Sprintf("%s, and %s of %s cannot be read or written.",
			cause, whole(float64(st.WithoutLeader)), counted(int(st.Ranges), "range")), n}
	case n > 0 && h.problems[0].Outage:
		return verdict{bad, "Outage", cause + ", and some calls fail.", n}
	case n > 0:
		return verdict{warn, "Degraded", cause + ", but all data is available." + h.survives(), n}
	case h.overloadedNodes() > 0:
		return verdict{warn, "Overloaded", fmt.Sprintf("Calls are shed on %d of %s. The rest is served, and all data is available.%s",
			h.overloadedNodes(), counted(len(st.Nodes), "node"), h.survives()), 0}
	}
	return verdict{good, "Healthy", "All is well: every node is live, and every range has its leader and its replicas." + h.survives(), 0}
}

// survives returns the sentence that follows the verdict and says which failures the cluster survives, or "".
func (h health) survives() string {
	if h.status.Survival == nil {
		return ""
	}
	return " The cluster " + locality.Survives(h.status.Survival) + "."
}

// otherWarnings returns the status's warnings without those about zones, regions and overload.
func (h health) otherWarnings() []string {
	explained := append(locality.Warnings(h.status.GetSurvival()), problem.OverloadWarnings(h.status.GetNodes())...)
	return slices.DeleteFunc(slices.Clone(h.status.GetWarnings()), func(text string) bool { return slices.Contains(explained, text) })
}
