package console

import (
	"context"
	"errors"
	"iter"
	"net"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// tenantsNode answers as a node does to a credential of the tenant acme, and counts the calls that it refuses.
type tenantsNode struct {
	vipkvpb.UnimplementedAccountServer
	vipkvpb.UnimplementedKVServer
	denials atomic.Int64
}

func (*tenantsNode) GetOwnAccess(context.Context, *vipkvpb.GetOwnAccessRequest) (*vipkvpb.Access, error) {
	return &vipkvpb.Access{Tenant: "acme"}, nil
}

func (*tenantsNode) Get(context.Context, *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
	return &vipkvpb.GetResponse{Found: true}, nil
}

func startTenantsNode(t *testing.T) (*tenantsNode, *client.Client) {
	n := &tenantsNode{}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); strings.HasPrefix(method, "/vipkv.v1.Admin/") {
			n.denials.Add(1)
			return status.Error(codes.PermissionDenied, "this needs the admin credential")
		}
		return status.Error(codes.Unimplemented, "no such method")
	}))
	vipkvpb.RegisterAccountServer(server, n)
	vipkvpb.RegisterKVServer(server, n)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(listener) }() // until Stop
	t.Cleanup(server.Stop)
	cl, err := client.Open(t.Context(), client.Options{Endpoints: []string{listener.Addr().String()}, Plaintext: true,
		Credential: clienttest.StartPlaintext(t, 1).Tenant("acme")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	return n, cl
}

func TestAKnownTenantMakesNoOperatorsCallAndItsCommandsNameIt(t *testing.T) {
	n, cl := startTenantsNode(t)
	s := newSource(Config{Client: cl, OfTenant: true})
	if _, err := s.access(t.Context()); err != nil {
		t.Fatal(err)
	}
	p, _ := s.page(t.Context(), "key", url.Values{"key": {"cart/1"}})
	if last := p.Widgets[len(p.Widgets)-1]; p.Operator || len(last.Commands) == 0 || !strings.Contains(last.Note, "credential of acme") {
		t.Errorf("page: %+v", p)
	}
	if s.page(t.Context(), "overview", nil); n.denials.Load() > 0 {
		t.Errorf("%d denials", n.denials.Load())
	}
}

// A console that starts during an outage shows the overview, until the cluster says whose credential it has.
func TestTheOverviewSurvivesLearningThatTheCredentialIsATenants(t *testing.T) {
	_, cl := startTenantsNode(t)
	s := newSource(Config{Client: cl})
	if nodes := s.tilesPart(t.Context(), query{})[0].Tiles[0]; nodes.Value != unknown || !s.isTenant.Load() {
		t.Errorf("tile: %+v", nodes)
	}
}

func TestTooMuchUsageIsNotReadAtEachRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reads, row := &cache{entries: map[string]*entry{}}, 0, &vipkvpb.Usage{}
		endless := func(context.Context, time.Time, time.Time) iter.Seq2[*vipkvpb.Usage, error] {
			reads++
			return func(yield func(*vipkvpb.Usage, error) bool) {
				for yield(row, nil) {
				}
			}
		}
		for range 30 {
			if _, err := fetchUsage(t.Context(), c, "all", 720*time.Hour, endless); !errors.Is(err, errTooMuchUsage) {
				t.Fatal(err)
			}
			time.Sleep(pollInterval)
		}
		if reads != 1 {
			t.Errorf("%d reads in a minute", reads)
		}
	})
}

func TestARangeThatHasNotReportedHasNoSize(t *testing.T) {
	v := rangeView{all: []*vipkvpb.RangeInfo{{Id: 1}, {Id: 2, Applied: 9}}}
	table := v.widget("", "", func(*vipkvpb.RangeInfo) bool { return true }).Table
	if i := slices.Index(table.Columns, ">Size"); table.Rows[0][i].Text != "" || table.Rows[1][i].Text != "0 B" {
		t.Errorf("rows: %+v", table.Rows)
	}
}

func TestAQuotedNameIsOneWordInEachShell(t *testing.T) {
	for _, name := range []string{`\'; echo run; #`, `a\`, `\\`, "it's $(echo) `echo` *", "群 聊"} {
		word := quoted(name)
		if out, err := exec.Command("sh", "-c", "printf '<%s>' "+word).Output(); err != nil || string(out) != "<"+name+">" {
			t.Errorf("%s is %s: %v", word, out, err)
		}
		// Without a backslash between its quotes, fish reads the word as sh does.
		for i, inside := 0, false; i < len(word); i++ {
			switch {
			case word[i] == '\'':
				inside = !inside
			case word[i] == '\\' && inside:
				t.Errorf("%s has a backslash between quotes", word)
			case word[i] == '\\':
				i++
			}
		}
	}
}
