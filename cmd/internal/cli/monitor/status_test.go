package monitor

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// vipkv status ended with 0 when ranges had no leader. Text, JSON and exit code must agree.
func TestStatusExitsAsItSays(t *testing.T) {
	node := &vipkvpb.Node{Id: 1, State: vipkvpb.NodeState_NODE_STATE_LIVE}
	for _, c := range []struct {
		status   *vipkvpb.StatusResponse
		code     int
		text     string
		problems []string
	}{
		{&vipkvpb.StatusResponse{PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{node}, Ranges: 2}, cli.ExitOK,
			"\n\nno problems\n", []string{}},
		{&vipkvpb.StatusResponse{PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{node}, Ranges: 2, WithoutLeader: 1,
			Problems: []string{"range 7: no leader is known"}}, cli.ExitProblems,
			"\n\nproblems:\n  range 7: no leader is known\n", []string{"range 7: no leader is known"}},
		{&vipkvpb.StatusResponse{Nodes: []*vipkvpb.Node{node}, Problems: []string{"no driver"}}, cli.ExitProblems,
			"\n\nproblems:\n  no driver\n", []string{"no driver"}},
	} {
		var out bytes.Buffer
		a := &cli.App{Out: &out}
		code := func(err error) int {
			if err == nil {
				return cli.ExitOK
			}
			code, _ := cli.Explain(err)
			return code
		}
		if got := code(showStatus(a, c.status, nil)); got != c.code || !strings.HasSuffix(out.String(), c.text) {
			t.Errorf("exit %d, want %d:\n%s", got, c.code, out.String())
		}
		if unknown := c.status.PlacementLeaderNode == 0; unknown == strings.Contains(out.String(), "ranges: ") {
			t.Errorf("driver unknown: %t, but it says:\n%s", unknown, out.String())
		}
		out.Reset()
		a.JSON = true
		got := code(showStatus(a, c.status, nil))
		var v struct {
			Healthy  bool
			Problems []string
		}
		if err := json.Unmarshal(out.Bytes(), &v); err != nil || got != c.code || v.Healthy != (c.code == cli.ExitOK) ||
			!slices.Equal(v.Problems, c.problems) {
			t.Errorf("%v, exit %d, want %d: %s", err, got, c.code, out.String())
		}
	}
}

// Scripts wait for exit code 0 of vipkv status between two restarts.
func TestUpgradeAndPinsAreNoProblems(t *testing.T) {
	var out bytes.Buffer
	a := &cli.App{Out: &out}
	err := showStatus(a, &vipkvpb.StatusResponse{ClusterVersion: 1, PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{
		{Id: 1, NewestVersion: 2, Pins: map[string]string{"lost-after": "5m", "cache-bytes": "1GiB"}}, {Id: 2}}}, nil)
	want := "cluster version: 1; an upgrade is not finished: see vipkv upgrade status\n" +
		"setting lost-after: pinned to 5m on node 1\nplacement"
	if err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("%v:\n%s", err, out.String())
	}
}
