package main

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// recovering is a cluster that does not answer for 10 seconds, and whose node 3 is down for a minute.
type recovering struct{ began time.Time }

func (c recovering) ListNodes(context.Context) (nodes []*vipkvpb.Node, err error) {
	if time.Since(c.began) < 10*time.Second {
		return nil, status.Error(codes.Unavailable, "no leader")
	}
	for id := uint64(1); id <= 3; id++ {
		nodes = append(nodes, &vipkvpb.Node{Id: id, StoreId: id, State: vipkvpb.NodeState_NODE_STATE_LIVE})
	}
	if time.Since(c.began) < time.Minute {
		nodes[0].Needed, nodes[2].State = 2, vipkvpb.NodeState_NODE_STATE_UNREACHABLE
	}
	return nodes, nil
}

func (recovering) ListRanges(context.Context, []byte, int) ([]*vipkvpb.RangeInfo, []byte, error) {
	r := &vipkvpb.RangeInfo{Id: 7}
	for id := uint64(1); id <= 3; id++ {
		r.Replicas = append(r.Replicas,
			&vipkvpb.ReplicaInfo{StoreId: id, Role: vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER, Match: 1, Live: true})
	}
	return []*vipkvpb.RangeInfo{r}, nil, nil
}

func TestOKToStop(t *testing.T) {
	for _, c := range []struct {
		node uint64
		wait time.Duration
		json bool
		code int
		says string
	}{
		{1, 0, false, exitUnavailable, "no leader"},
		{1, 30 * time.Second, false, exitConflict,
			"node 1 cannot be stopped: 2 ranges would have no quorum (range 7: node 3 is down)"},
		{1, 30 * time.Second, true, exitConflict,
			`{"behind":[],"down":[3],"needed":2,"node":1,"ok_to_stop":false,"range":7,"unreached":[]}`},
		{1, time.Hour, false, exitOK, "node 1 can be stopped"},
		{1, time.Hour, true, exitOK, `{"needed":0,"node":1,"ok_to_stop":true}`},
		{4, time.Hour, false, exitNotFound, "no such node"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out bytes.Buffer
			a := &app{out: &out, err: &out, json: c.json, timeout: 10 * time.Second}
			answer, err := a.awaitOKToStop(t.Context(), recovering{time.Now()}, c.node, time.Now().Add(c.wait))
			if err == nil {
				err = a.printOKToStop(c.node, answer)
			}
			code := exitOK
			if err != nil {
				code = report(&out, err, c.json)
			}
			if code != c.code || !strings.Contains(out.String(), c.says) {
				t.Errorf("%+v: exit %d, %s", c, code, &out)
			}
		})
	}
}
