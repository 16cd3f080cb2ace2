package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/site"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// scriptedSite is a cluster that answers puts as admission would.
type scriptedSite struct {
	grpc.ClientConnInterface
	name    string
	down    bool
	tenants map[string]uint64 // the generations, by the first letter of the credential; 0: it is the standby
	learnAt time.Time         // until then, it knows no credential
	puts    *[]string         // the sites of all attempts
}

func (s *scriptedSite) Invoke(ctx context.Context, method string, _, out any, opts ...grpc.CallOption) error {
	if method == vipkvpb.KV_Put_FullMethodName {
		*s.puts = append(*s.puts, s.name)
	}
	headers, _ := metadata.FromOutgoingContext(ctx)
	credential, seen := site.Split(strings.TrimPrefix(headers.Get("authorization")[0], "Bearer "))
	generation, known := s.tenants[credential[:1]]
	switch {
	case s.down:
		return status.Error(codes.Unavailable, "down")
	case !known || time.Now().Before(s.learnAt):
		return status.Error(codes.Unauthenticated, "unknown"+site.UnknownHere)
	case generation == 0 || generation < seen:
		return rpcerr.Encode(rpcerr.NotPrimary(1))
	}
	for _, o := range opts {
		if g, ok := o.(*pipe.Generation); ok {
			g.Value = generation
		}
	}
	if located, ok := out.(*vipkvpb.LocateResponse); ok { // both sites have a range with this id
		located.Ranges = []*vipkvpb.RangeRoute{{RangeId: 2, LeaderEndpoint: s.name + ":1", ReplicaEndpoints: []string{s.name + ":1"}}}
	}
	return nil
}

func TestEachTenantFollowsItsPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var puts []string
		east := &scriptedSite{name: "east", puts: &puts, tenants: map[string]uint64{"a": 1, "b": 0}}
		west := &scriptedSite{name: "west", puts: &puts, tenants: map[string]uint64{"a": 0, "b": 5, "m": 2}}
		root, err := client.Open(t.Context(), client.Options{Endpoints: []string{"east:1", "west:1"}, World: &client.World{
			Connect: func(addr string) (grpc.ClientConnInterface, error) {
				return map[string]*scriptedSite{"east:1": east, "west:1": west}[addr], nil
			},
			Wait: wait.Real{}, Now: time.Now, Clock: time.Now, Draw: func(int64) int64 { return 0 }}})
		if err != nil {
			t.Fatal(err)
		}
		defer root.Close()
		put := func(credential string) error {
			puts = nil
			_, err := root.WithCredential(credential).Put(t.Context(), []byte("k"), nil, client.PutOptions{})
			return err
		}
		expect := func(credential string, want ...string) {
			t.Helper()
			if err := put(credential); err != nil || !slices.Equal(puts, want) {
				t.Errorf("the put of %s went to %v instead of %v: %v", credential, puts, want, err)
			}
		}
		expect("b", "east", "west")
		expect("moved", "east", "west")
		for range 3 {
			expect("a.first", "east")
			expect("b", "west")
			expect("moved", "west")
			<-time.After(time.Minute) // the routes become old
		}
		if err := put("revoked"); status.Code(err) != codes.Unauthenticated || len(puts) != 2 {
			t.Errorf("a credential that no site knows went to %v: %v", puts, err)
		}

		east.tenants["b"], west.tenants["b"] = 6, 0 // a switch
		expect("b", "west", "east")
		expect("b", "east")

		east.learnAt = time.Now().Add(time.Second)
		if err := put("brand-new"); err != nil {
			t.Errorf("a credential that the primary learns during the call went to %v: %v", puts, err)
		}

		east.down, west.tenants["a"] = true, 2 // a promotion, of which east never learns
		if err := put("a.first"); err != nil {
			t.Error(err)
		}
		east.down, west.down = false, true
		if err := put("a.renewed"); err == nil || !slices.Contains(puts, "east") {
			t.Errorf("the former primary must refuse a renewed token, which went to %v: %v", puts, err)
		}

		west.down, west.tenants["a"] = false, 0
		if _, ok := errors.AsType[*rpcerr.NotPrimaryError](put("a.renewed")); !ok || len(puts) > 250 {
			t.Errorf("without a primary, the call made %d attempts, and got a NotPrimaryError: %t", len(puts), ok)
		}
	})
}
