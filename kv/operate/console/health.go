package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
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
}

func (s *source) health(ctx context.Context) health {
	h, err := fetch(ctx, &s.cache, "health", func(ctx context.Context, h health) (health, time.Duration, error) {
		limited, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		var own []*vipkvpb.Problem
		st, err := s.admin.Status(limited)
		if h.err, h.problems = err, nil; err != nil {
			own = s.diagnose(ctx, err)
		} else {
			h.status, h.problems = st, st.ProblemDetails
			for _, text := range st.Problems[min(len(st.ProblemDetails), len(st.Problems)):] {
				own = append(own, problem.New(problem.Other, 0, text))
			}
		}
		h.ages.Stamp(time.Now().UnixMilli(), own)
		h.problems = slices.Concat(h.problems, own)
		slices.SortStableFunc(h.problems, func(a, b *vipkvpb.Problem) int { return cmp.Compare(rank(a), rank(b)) })
		return h, pollInterval * 3 / 4, nil
	})
	h.err = cmp.Or(h.err, err)
	return h
}

func rank(p *vipkvpb.Problem) int {
	if p.Outage {
		return 0
	}
	return 1
}

// diagnose describes a cluster that gives no status. Endpoints answer a probe even without a quorum.
func (s *source) diagnose(ctx context.Context, err error) []*vipkvpb.Problem {
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied {
		return []*vipkvpb.Problem{problem.New(problem.Refused, 0, "the cluster refuses the console's credential: "+errorText(err))}
	}
	text := "the cluster gives no status"
	for _, e := range s.cfg.Client.Probe(ctx) {
		switch {
		case e.Err != nil:
			text += fmt.Sprintf("; %s does not answer", e.Endpoint)
		case len(e.Unreached) > 0:
			text += fmt.Sprintf("; node %d reaches %d of %d nodes", e.Node, e.Nodes-len(e.Unreached), e.Nodes)
		}
	}
	return []*vipkvpb.Problem{problem.New(problem.NoAnswer, 0, text)}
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
	case h.err != nil:
		return verdict{bad, "No answer", "The cluster does not answer.", n}
	case !h.counted():
		return verdict{bad, "Outage", cause + ", and writes wait for the placement driver.", n}
	case st.WithoutLeader > 0:
		return verdict{bad, "Outage", fmt.Sprintf("%s, and %s of %s cannot be read or written.",
			cause, whole(float64(st.WithoutLeader)), counted(int(st.Ranges), "range")), n}
	case n > 0 && h.problems[0].Outage:
		return verdict{bad, "Outage", cause + ", and some calls fail.", n}
	case n > 0:
		return verdict{warn, "Degraded", cause + ", but all data is available." + h.survives(), n}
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

// otherWarnings returns the status's warnings without those about zones and regions.
func (h health) otherWarnings() []string {
	ofZones := locality.Warnings(h.status.GetSurvival())
	return slices.DeleteFunc(slices.Clone(h.status.GetWarnings()), func(text string) bool { return slices.Contains(ofZones, text) })
}

// problemViews returns the problems and then the warnings.
func (s *source) problemViews(h health) (views []problemView) {
	for _, p := range h.problems {
		v := problemView{Tone: warn, Text: p.Text, Age: age(p.AgeMs), Reason: p.Reason, Remedy: p.Remedy, Command: p.Command}
		if p.Outage {
			v.Tone = bad
		}
		if p.Command == problem.StartCommand && s.cfg.StartNode != nil {
			node := p.NodeId
			if silent := h.silentNodes(); node == 0 && len(silent) > 0 {
				node = silent[0]
			}
			v.Remedy, v.Command = s.cfg.StartNode(node)
		}
		views = append(views, v)
	}
	if h.err == nil {
		for _, text := range locality.Warnings(h.status.GetSurvival()) {
			views = append(views, problemView{Tone: info, Text: text, Reason: "Too few of their working replicas are elsewhere.",
				Remedy:  "Start the nodes that are down, or add nodes in another zone or region. The replicas then spread by themselves.",
				Command: "vipkv operator list"})
		}
		for _, text := range h.otherWarnings() {
			views = append(views, problemView{Tone: info, Text: text, Reason: "At 100 % of a quota, the tenant's calls are refused.",
				Remedy: "Raise the quota, or have the tenant use less.", Command: "vipkv tenant quota set --help"})
		}
	}
	return views
}
