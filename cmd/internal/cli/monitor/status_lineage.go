package monitor

import (
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/lineage"
	"github.com/vipkv/vipkv/proto/printable"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func ancestorsJSON(s *vipkvpb.StatusResponse) []cli.Object {
	steps := []cli.Object{}
	for _, step := range s.Ancestors {
		steps = append(steps, cli.Object{"cluster_id": step.ClusterId, "heir_id": step.HeirId, "kind": step.Kind, "made_ms": step.MadeMs})
	}
	return steps
}

// lineageLines names the clusters from which this one has got data directly.
func lineageLines(s *vipkvpb.StatusResponse) (lines string) {
	for _, step := range s.Ancestors {
		if step.HeirId == s.ClusterId {
			lines += "the cluster " + printable.Line(lineage.Describe(step)) + " (" + time.UnixMilli(step.MadeMs).UTC().Format(time.RFC3339) + ")\n"
		}
	}
	return lines
}
