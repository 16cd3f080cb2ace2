package monitor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func TestStatusWithoutQuorumSaysWhatIsMissing(t *testing.T) {
	down := client.EndpointState{Endpoint: "b:1", Err: errors.New("connection refused")}
	states := []client.EndpointState{{Endpoint: "a:1", Node: 1, Nodes: 3, Unreached: []uint64{2, 3}}, down}
	var out bytes.Buffer
	a := &cli.App{Out: &out}
	code, hint := cli.Explain(showEndpoints(a, states, context.DeadlineExceeded))
	for _, want := range []string{"1 of 2 endpoints answer", "b:1 does not answer: connection refused",
		"node 1 (a:1) gets no answer from node 2, node 3: it has 1 of 3 nodes, and a majority is 2"} {
		if code != cli.ExitProblems || hint != quorumAdvice || !strings.Contains(out.String(), want) {
			t.Errorf("exit %d, hint %q, want %q in:\n%s", code, hint, want, &out)
		}
	}

	out.Reset()
	a.JSON = true
	code, _ = cli.Explain(showEndpoints(a, states, context.DeadlineExceeded))
	var v struct {
		Healthy   *bool
		Advice    string
		Endpoints []struct {
			Answers   bool
			Unreached []uint64 `json:"unreached_nodes"`
		}
	}
	if err := json.Unmarshal(out.Bytes(), &v); err != nil || code != cli.ExitProblems || *v.Healthy || v.Advice == "" ||
		!v.Endpoints[0].Answers || v.Endpoints[1].Answers || !slices.Equal(v.Endpoints[0].Unreached, []uint64{2, 3}) {
		t.Errorf("%v, exit %d: %s", err, code, &out)
	}

	states[0].Ready = true
	if _, hint := cli.Explain(showEndpoints(a, states, context.DeadlineExceeded)); hint == quorumAdvice {
		t.Errorf("a node is ready, and the hint is %q", hint)
	}

	for _, s := range []client.EndpointState{down, {Endpoint: "a:1", Node: 1, Nodes: 3, Ready: true}} {
		code, hint := cli.Explain(showEndpoints(a, []client.EndpointState{s}, context.DeadlineExceeded))
		if code != cli.ExitUnavailable || strings.Contains(hint, "vipkv status") {
			t.Errorf("%v: exit %d, hint %q", s, code, hint)
		}
	}
}
