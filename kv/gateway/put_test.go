package gateway

import (
	"context"
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto/authz"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// BenchmarkPut shows what one Put costs from its handler to a range in memory.
func BenchmarkPut(b *testing.B) {
	router, _ := oneRangeRouter()
	g := New(Config{Router: router, NowMs: func() int64 { return 1_800_000_000_000 }})
	p, err := authz.NewPrincipal(7, authz.RoleTenant)
	if err != nil {
		b.Fatal(err)
	}
	ctx := context.WithValue(b.Context(), callerKey{}, &caller{principal: p})
	b.ReportAllocs()
	for n := 0; b.Loop(); n++ {
		req := &vipkvpb.PutRequest{Key: fmt.Appendf(nil, "%09d", n), Value: []byte("value")}
		if _, err := g.Put(ctx, req); err != nil {
			b.Fatal(err)
		}
	}
}
