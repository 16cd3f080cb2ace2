package gateway

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestCommitInOneRangeIsSlicedWhileItsTenantIsHeld(t *testing.T) {
	for held, want := range map[bool]int{false: 3000, true: 256} {
		synctest.Test(t, func(t *testing.T) {
			s, cc := newOneStore(t), coordinator.DefaultConfig()
			cc.Ranges, cc.Oracle, cc.Slices = s.cfg.Router, s, func(proto.TenantID) bool { return held }
			s.cfg.Commits = coordinator.New(cc)
			defer s.cfg.Commits.Drain()
			largest, req := 0, &vipkvpb.CommitRequest{}
			s.around = func(cmd *mvcc.Command, run func() error) error {
				largest = max(largest, len(cmd.Spans))
				return run()
			}
			for i := range 3000 {
				req.Mutations = append(req.Mutations, &vipkvpb.Mutation{Key: fmt.Append(nil, "k", i), Value: []byte("v")})
			}
			resp, err := s.Commit(s.ctx, req)
			if err != nil || largest != want {
				t.Fatalf("held: %v; the largest command has %d keys: %v", held, largest, err)
			}
			if got, err := s.Get(s.ctx, &vipkvpb.GetRequest{Key: []byte("k2999")}); err != nil || got.Version != resp.Version {
				t.Errorf("held: %v; got %v, %v after %v", held, got, err, resp)
			}
		})
	}
}
