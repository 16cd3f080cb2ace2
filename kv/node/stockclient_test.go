package node_test

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// gRPC clients accept answers of 4 MiB by default. These values would fill a page of 4 MiB, before its framing.
func TestStockClientReadsPagesOfLargeValues(t *testing.T) {
	c := newCluster(t, 1)
	_, credential, err := c.admin.Admin().CreateTenant(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	const count = 5
	acme, value := c.open(credential), bytes.Repeat([]byte("v"), 1<<20-1)
	for i := range count {
		if _, err := acme.Put(t.Context(), fmt.Append(nil, i), value, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+credential)
	kv, req, seen := vipkvpb.NewKVClient(c.dial()), &vipkvpb.ScanRequest{}, 0
	for more := true; more; more = len(req.ResumeToken) > 0 {
		page, err := kv.Scan(ctx, req)
		if err != nil {
			t.Fatal(err)
		}
		seen, req.ResumeToken = seen+len(page.Items), page.ResumeToken
	}
	if seen != count {
		t.Errorf("%d items", seen)
	}
}
