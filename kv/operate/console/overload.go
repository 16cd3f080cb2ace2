package console

import (
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// briefOverloadMs is the age below which an overload is only a note, and changes neither the verdict nor a node's state.
const briefOverloadMs = 10_000

func staysOverloaded(n *vipkvpb.Node) bool { return n.Overload.GetAgeMs() >= briefOverloadMs }

// overloadedNodes returns the number of nodes whose overload is not brief.
func (h health) overloadedNodes() (count int) {
	for _, n := range h.status.GetNodes() {
		if staysOverloaded(n) {
			count++
		}
	}
	return count
}

// overloadViews explains each node that sheds load.
func (h health) overloadViews() (views []problemView) {
	for _, n := range h.status.GetNodes() {
		if n.Overload == nil {
			continue
		}
		v := problemView{Tone: info, Text: problem.OverloadText(n), Age: age(n.Overload.AgeMs),
			Reason:  "It is offered more calls than it can serve in time. The excess gets Throttled, and has no effect.",
			Remedy:  "A short peak needs nothing. If it lasts, look for a hot key, add nodes, or lower the tenant's quota.",
			Command: "vipkv capacity", Links: []choice{nodeCell(n.Id).choice(), {Text: "busiest ranges", Link: link("ranges")}}}
		if staysOverloaded(n) {
			v.Tone = warn
		}
		views = append(views, v)
	}
	return views
}
