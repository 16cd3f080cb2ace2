package member

import (
	"context"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// If the leader changes during a call, the new leader is tried next, whether or not the call has tried it before.
func TestNewLeaderIsTriedNext(t *testing.T) {
	for _, want := range [][]string{{"a", "d"}, {"a", "b", "c", "d", "c"}} {
		var tried []string
		m, err := Open(Config{Engine: &failOnceEngine{}, Address: "self", Seeds: []string{"a", "b", "c", "d"},
			Connect: func(to Target) (grpc.ClientConnInterface, error) {
				tried = append(tried, to.Addr)
				return nil, nil
			}})
		if err != nil {
			t.Fatal(err)
		}
		leader := want[len(want)-1]
		err = m.client.call(t.Context(), func(context.Context, internalpb.PlacementClient) error {
			switch len(tried) {
			case len(want):
				return nil
			case len(want) - 1:
				m.client.leaderChanged(leader)
			}
			return status.Error(codes.Unavailable, "injected")
		})
		if err != nil || !slices.Equal(tried, want) {
			t.Errorf("tried %v, want %v; error %v", tried, want, err)
		}
	}
}
