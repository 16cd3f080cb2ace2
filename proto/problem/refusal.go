package problem

import (
	"fmt"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Refusal describes a process that has a member's identity, but that another node does not let in.
type Refusal struct {
	Node    uint64
	Address string // the process's peer address
	Reason  string // the cause and the remedy
}

func (r Refusal) String() string {
	return fmt.Sprintf("the process at %s is refused as node %d: %s", r.Address, r.Node, r.Reason)
}

// WithRefusals adds refused processes to a cluster's problems. If the node is missing, the refusal is the cause, and replaces
// the problems that blame the network. If the node runs elsewhere, the cluster lacks nothing, so the refusal is only a warning.
func WithRefusals(problems []*vipkvpb.Problem, refusals []Refusal) (_ []*vipkvpb.Problem, warnings []string) {
	for _, r := range refusals {
		missing := func(p *vipkvpb.Problem) bool { return p.NodeId == r.Node && isSilence(p) }
		i := slices.IndexFunc(problems, missing)
		if i < 0 {
			warnings = append(warnings, r.String())
			continue
		}
		refused := New(NodeRefused, r.Node, r.String())
		refused.AgeMs = problems[i].AgeMs
		problems[i] = refused
		problems = slices.DeleteFunc(problems, missing)
	}
	return problems, warnings
}
