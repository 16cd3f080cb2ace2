package monitor

import (
	"bytes"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestSlowNamesTheLongestPhasesAndSilentNodes(t *testing.T) {
	var out, errs bytes.Buffer
	err := printSlow(&cli.App{Out: &out, Err: &errs}, &vipkvpb.ListSlowCallsResponse{
		Silent: []*vipkvpb.SilentNode{{NodeId: 3, Reason: "it is down"}},
		Calls: []*vipkvpb.TimedCall{{TotalUs: 300_000}, {TotalUs: 500_000, Phases: []*vipkvpb.CallPhase{
			{Name: "admit", Us: 9}, {Name: "latch", Us: 100_000}, {Name: "replicate", Us: 399_000}}}}})
	if text := out.String(); err != nil || !strings.Contains(text, "not timed") || strings.Contains(text, "admit") ||
		!strings.Contains(text, "replicate 399 ms, latch 100 ms") || !strings.Contains(errs.String(), "node 3 are missing: it is down") {
		t.Errorf("%v\n%s%s", err, text, &errs)
	}
}
