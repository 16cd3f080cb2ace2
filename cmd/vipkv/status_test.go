package main

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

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
		{&vipkvpb.StatusResponse{PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{node}, Ranges: 2}, exitOK,
			"\n\nno problems\n", []string{}},
		{&vipkvpb.StatusResponse{PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{node}, Ranges: 2, WithoutLeader: 1,
			Problems: []string{"range 7: no leader is known"}}, exitProblems,
			"\n\nproblems:\n  range 7: no leader is known\n", []string{"range 7: no leader is known"}},
		{&vipkvpb.StatusResponse{Nodes: []*vipkvpb.Node{node}, Problems: []string{"no driver"}}, exitProblems,
			"\n\nproblems:\n  no driver\n", []string{"no driver"}},
	} {
		var out bytes.Buffer
		a := &app{out: &out}
		code := func(err error) int {
			if err == nil {
				return exitOK
			}
			code, _ := explain(err)
			return code
		}
		if got := code(a.showStatus(c.status, nil)); got != c.code || !strings.HasSuffix(out.String(), c.text) {
			t.Errorf("exit %d, want %d:\n%s", got, c.code, out.String())
		}
		if unknown := c.status.PlacementLeaderNode == 0; unknown == strings.Contains(out.String(), "ranges: ") {
			t.Errorf("driver unknown: %t, but it says:\n%s", unknown, out.String())
		}
		out.Reset()
		a.json = true
		got := code(a.showStatus(c.status, nil))
		var v struct {
			Healthy  bool
			Problems []string
		}
		if err := json.Unmarshal(out.Bytes(), &v); err != nil || got != c.code || v.Healthy != (c.code == exitOK) ||
			!slices.Equal(v.Problems, c.problems) {
			t.Errorf("%v, exit %d, want %d: %s", err, got, c.code, out.String())
		}
	}
}
