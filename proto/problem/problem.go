// Package problem describes what can be wrong with a cluster: for each kind of problem the reason, the remedy and the
// command. It also keeps the ages of problems, and words the warnings about overload.
package problem

import (
	"slices"
	"strconv"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// New returns a problem. id is the node or the range that the kind's command names, or 0.
func New(kind Kind, id uint64, text string) *vipkvpb.Problem {
	a := adviceByKind()[kind]
	fill := strings.NewReplacer("{id}", strconv.FormatUint(id, 10)).Replace
	p := &vipkvpb.Problem{Kind: string(kind), Text: text, Reason: a.reason, Remedy: fill(a.remedy),
		Command: fill(a.command), Outage: a.outage}
	if strings.HasPrefix(p.Kind, "node-") {
		p.NodeId = id
	}
	return p
}

// Texts returns the text of each problem.
func Texts(problems []*vipkvpb.Problem) (texts []string) {
	for _, p := range problems {
		texts = append(texts, p.Text)
	}
	return texts
}

// WithoutImplied removes the problems whose cause another one names: a damaged node is also down, but starting it is no
// remedy.
func WithoutImplied(problems []*vipkvpb.Problem) []*vipkvpb.Problem {
	damaged := map[uint64]bool{}
	for _, p := range problems {
		damaged[p.NodeId] = damaged[p.NodeId] || Kind(p.Kind) == NodeDamaged
	}
	return slices.DeleteFunc(problems, func(p *vipkvpb.Problem) bool {
		return damaged[p.NodeId] && isSilence(p)
	})
}

// isSilence reports whether p says only that a node does not answer.
func isSilence(p *vipkvpb.Problem) bool {
	return slices.Contains([]Kind{NodeDown, NodeCutOff, NodeAwaited}, Kind(p.Kind))
}

// forgetAfterMs is the longest time between two calls of Ages.Stamp over which a problem is taken to have lasted.
const forgetAfterMs = 30_000

// Ages remembers since when problems have lasted. Problems are the same if their kinds and commands are, because
// their texts contain figures that change. The zero value is ready; it is not safe for concurrent use.
type Ages struct {
	sinceMs map[identity]int64
	lastMs  int64
}

type identity struct {
	kind, command string
	node          uint64
}

// Stamp raises the age of each problem to the time since it first appeared, and forgets all other problems.
func (a *Ages) Stamp(nowMs int64, problems []*vipkvpb.Problem) {
	before := a.sinceMs
	if nowMs-a.lastMs > forgetAfterMs {
		before = nil
	}
	a.sinceMs, a.lastMs = map[identity]int64{}, nowMs
	for _, p := range problems {
		id := identity{p.Kind, p.Command, p.NodeId}
		since, known := before[id]
		if !known {
			since = nowMs
		}
		a.sinceMs[id], p.AgeMs = since, max(p.AgeMs, nowMs-since)
	}
}
