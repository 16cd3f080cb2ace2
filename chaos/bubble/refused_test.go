package bubble_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A refused copy is a warning while its node runs, and a problem when it has taken the node's place.
func TestStatusNamesARefusedCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		const n, cause = 3, "is refused as node 3: the data directory of node 3 is an old copy"
		var nodes []*client.Client
		for _, endpoint := range w.ClientOptions().Endpoints {
			o := w.ClientOptions()
			dial := o.Dial
			o.Credential, o.Endpoints = sure(w.AdminCredential())(t), []string{endpoint}
			o.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, endpoint) }
			other := sure(client.Open(t.Context(), o))(t)
			defer func() { must(t, other.Close()) }()
			nodes = append(nodes, other)
		}
		expect := func(when string, kind problem.Kind, warned bool) {
			t.Helper()
			for i, other := range nodes {
				if i+1 == n && kind == problem.NodeRefused { // the copy has taken its place
					continue
				}
				status, kinds := sure(other.Admin().Status(t.Context()))(t), ""
				for _, p := range status.ProblemDetails {
					if p.NodeId == n {
						kinds += p.Kind
					}
				}
				if kinds != string(kind) || strings.Contains(strings.Join(status.Warnings, "\n"), cause) != warned ||
					strings.Contains(strings.Join(status.Problems, "\n"), cause) != (kind == problem.NodeRefused) {
					t.Errorf("%s: node %d has the problems %q and the warnings %q", when, i+1, status.Problems, status.Warnings)
				}
			}
		}
		w.sleep(time.Second)
		clone, snapshot := w.copyOf(n), w.copyOf(n)
		w.sleep(13 * time.Second) // the generation is raised every 10 s

		must(t, nodes[0].Admin().TransferLeader(t.Context(), 1, n)) // the leader of the system range records the event
		twin := w.twin(clone)
		w.sleep(5 * time.Second)
		expect("a clone runs", "", true)
		must(t, twin.Close())
		w.sleep(36 * time.Second)
		expect("the clone has stopped", "", false)

		w.PowerLoss(n)
		own := w.ReplaceDirs(n, snapshot)
		w.Launch(n, false)
		w.sleep(15 * time.Second)
		w.waits(n, "join as a new node")
		expect("the machine is reverted", problem.NodeRefused, false)

		must(t, w.Stop(n))
		w.ReplaceDirs(n, own)
		w.mend()
		w.sleep(5 * time.Second)
		expect("the node is back", "", false)
		admin := sure(w.Open(sure(w.AdminCredential())(t)))(t).Admin()
		events := sure(admin.ListEvents(t.Context(), &vipkvpb.ListEventsRequest{}))(t).String()
		if got := strings.Count(events, cause); got != 2 {
			t.Errorf("%d events name the cause, want one for each copy: %s", got, events)
		}
		w.finish(200)
	})
}
