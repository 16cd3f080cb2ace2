package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestStatusWithoutQuorumSaysWhatIsMissing(t *testing.T) {
	down := client.EndpointState{Endpoint: "b:1", Err: errors.New("connection refused")}
	states := []client.EndpointState{{Endpoint: "a:1", Node: 1, Nodes: 3, Unreached: []uint64{2, 3}}, down}
	var out bytes.Buffer
	a := &app{out: &out}
	code, hint := explain(a.showEndpoints(states, context.DeadlineExceeded))
	for _, want := range []string{"1 of 2 endpoints answer", "b:1 does not answer: connection refused",
		"node 1 (a:1) gets no answer from node 2, node 3: it has 1 of 3 nodes, and a majority is 2"} {
		if code != exitProblems || hint != quorumAdvice || !strings.Contains(out.String(), want) {
			t.Errorf("exit %d, hint %q, want %q in:\n%s", code, hint, want, &out)
		}
	}

	out.Reset()
	a.json = true
	code, _ = explain(a.showEndpoints(states, context.DeadlineExceeded))
	var v struct {
		Healthy   *bool
		Advice    string
		Endpoints []struct {
			Answers   bool
			Unreached []uint64 `json:"unreached_nodes"`
		}
	}
	if err := json.Unmarshal(out.Bytes(), &v); err != nil || code != exitProblems || *v.Healthy || v.Advice == "" ||
		!v.Endpoints[0].Answers || v.Endpoints[1].Answers || !slices.Equal(v.Endpoints[0].Unreached, []uint64{2, 3}) {
		t.Errorf("%v, exit %d: %s", err, code, &out)
	}

	states[0].Ready = true
	if _, hint := explain(a.showEndpoints(states, context.DeadlineExceeded)); hint == quorumAdvice {
		t.Errorf("a node is ready, and the hint is %q", hint)
	}

	for _, s := range []client.EndpointState{down, {Endpoint: "a:1", Node: 1, Nodes: 3, Ready: true}} {
		code, hint := explain(a.showEndpoints([]client.EndpointState{s}, context.DeadlineExceeded))
		if code != exitUnavailable || strings.Contains(hint, "vipkv status") {
			t.Errorf("%v: exit %d, hint %q", s, code, hint)
		}
	}
}

func TestStatusProbesWhenCredentialsCannotBeChecked(t *testing.T) {
	c := clienttest.Start(t, 2)
	c.StopNode(1)
	c.Before(func(context.Context, clienttest.Call) error {
		return rpcerr.Throttled("credentials cannot be checked now", time.Hour)
	})
	code, out, errs := vipkv(t, "", "-e", strings.Join(c.Endpoints(), ","), "--credential", c.AdminCredential(),
		"--timeout", "1m", "status")
	if code != exitProblems || !strings.Contains(out, c.Endpoints()[1]+" does not answer: dial tcp") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
}

func TestRangeWithoutKnownLeaderHasNoDeadReplica(t *testing.T) {
	r := &vipkvpb.RangeInfo{Replicas: []*vipkvpb.ReplicaInfo{{StoreId: 1, Role: vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER}}}
	unknown := replicaList(r)
	r.LeaderStore = 2
	if dead := replicaList(r); unknown != "s1?" || dead != "s1!" {
		t.Errorf("without a leader %q, with one %q", unknown, dead)
	}
}
