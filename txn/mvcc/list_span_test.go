package mvcc_test

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A role may list a span and nothing beyond it, so neither More nor the work of a range may depend on other streams.
func TestAListReadsNothingBeyondItsSpan(t *testing.T) {
	names := []string{"a", "a\x00", "a\x01", "b", "b/1", "c"}
	bounds := append([]string{"", "a\x00\x00", "b/", "d"}, names...)
	for splits := range 1 << len(names) {
		c := newCluster()
		for i, name := range names {
			if _, err := c.append(&vipkvpb.AppendRequest{Stream: []byte(name), Records: []*vipkvpb.Record{{ClientId: "id"}}}); err != nil {
				t.Fatal(err)
			}
			if splits&(1<<i) != 0 {
				c.split(keys.StreamPrefix(testTenant, []byte(name)))
			}
		}
		for _, start := range bounds {
			for _, end := range bounds {
				want := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name < start || end != "" && name >= end })
				req := &vipkvpb.ListRequest{Start: []byte(start), End: []byte(end), Limit: uint32(len(want))}
				if got, read, more := listWithOldLeaders(t, c, req, 0); !slices.Equal(got, want) || read != len(want) || more && splits == 0 {
					t.Fatalf("splits %b, %v: %q, %d read, more: %v", splits, req, got, read, more)
				}
				req.Limit = 0
				if got, _, more := listWithOldLeaders(t, c, req, 1); !slices.Equal(got, want) || more {
					t.Fatalf("splits %b, %v, with an old leader: %q, more: %v", splits, req, got, more)
				}
			}
		}
	}
}

// listWithOldLeaders returns a page, and how many streams the ranges have read. The first old ranges ignore End.
func listWithOldLeaders(t *testing.T, c *cluster, req *vipkvpb.ListRequest, old int) (names []string, read int, more bool) {
	p, err := mvcc.NewListPlan(testTenant, req)
	if err != nil {
		t.Fatal(err)
	}
	for step, ok := p.Next(); ok; step, ok = p.Next() {
		if old--; old >= 0 {
			step.Request.Message.(*vipkvpb.ListRequest).End = nil
		}
		resp, err := c.step(step)
		if err == nil {
			err = p.Answer(resp)
		}
		if err != nil {
			t.Fatalf("%v: %v", req, err)
		}
		read += len(mvcc.AnswerOf[*vipkvpb.ListResponse](resp).Streams)
	}
	for _, s := range p.Response().Streams {
		names = append(names, string(s.Stream))
	}
	return names, read, p.Response().More
}
