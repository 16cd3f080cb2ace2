package cluster

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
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
		{1, 0, false, cli.ExitUnavailable, "no leader"},
		{1, 30 * time.Second, false, cli.ExitConflict,
			"node 1 cannot be stopped: 2 ranges would have no quorum (range 7: node 3 is down)"},
		{1, 30 * time.Second, true, cli.ExitConflict,
			`{"behind":[],"down":[3],"needed":2,"node":1,"ok_to_stop":false,"range":7,"unreached":[]}`},
		{1, time.Hour, false, cli.ExitOK, "node 1 can be stopped"},
		{1, time.Hour, true, cli.ExitOK, `{"needed":0,"node":1,"ok_to_stop":true}`},
		{4, time.Hour, false, cli.ExitNotFound, "no such node"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out bytes.Buffer
			a := &cli.App{Out: &out, Err: &out, JSON: c.json, Timeout: 10 * time.Second}
			answer, err := awaitOKToStop(t.Context(), a, recovering{time.Now()}, c.node, time.Now().Add(c.wait))
			if err == nil {
				err = printOKToStop(a, c.node, answer)
			}
			code := cli.ExitOK
			if err != nil {
				code = cli.Report(&out, err, c.json)
			}
			if code != c.code || !strings.Contains(out.String(), c.says) {
				t.Errorf("%+v: exit %d, %s", c, code, &out)
			}
		})
	}
}
