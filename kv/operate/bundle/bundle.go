// Package bundle collects the state of a cluster into a zip file that can be given to others. The file holds no secret,
// and none of the tenants' keys, names of streams or values. Keys are hashed with a random secret that is not kept, so
// equal keys can be recognised within one bundle, but no guess can be tested.
package bundle

import (
	"archive/zip"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/doctor"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	partsAtOnce     = 16
	eventsMax       = 10_000
	listMax         = 100 // busy ranges, and slow calls
	metricsBytesMax = 16 << 20
	metricsTimeout  = 5 * time.Second
)

// Config says what goes into a bundle. All fields are required.
type Config struct {
	Admin *client.Admin
	// OnNode calls f with a client whose only endpoint is the node.
	OnNode func(ctx context.Context, n *vipkvpb.Node, f func(*client.Admin) error) error
	// Doctor is the result of the checks.
	Doctor *doctor.Report
	// Version is that of this program.
	Version string
	// Progress is called after each file, by one goroutine at a time.
	Progress func(done, total int)
}

// Contents is the table of contents, which the bundle has as contents.json.
type Contents struct {
	Format  int       `json:"format"`
	Made    time.Time `json:"made"`
	Version string    `json:"version"`
	Files   []string  `json:"files"`
	// Missing has the reason for each file that could not be collected.
	Missing map[string]string `json:"missing"`
}

// part is a file of the bundle.
type part struct {
	name  string
	fetch func() ([]byte, error)
}

// Write writes a bundle. What the cluster cannot give is named in the result, and is no error.
func Write(ctx context.Context, w io.Writer, cfg Config) (*Contents, error) {
	contents := &Contents{Format: 1, Made: time.Now().UTC(), Version: cfg.Version, Missing: map[string]string{}}
	r := redactor{[]byte(rand.Text())}
	s, statusErr := cfg.Admin.Status(ctx)
	parts := append(clusterParts(ctx, cfg.Admin, r),
		part{"status.json", func() ([]byte, error) { return r.one(s, statusErr) }},
		part{"doctor.json", func() ([]byte, error) { return encode(cfg.Doctor) }})
	for _, n := range s.GetNodes() {
		parts = append(parts, nodeParts(ctx, cfg, n)...)
	}
	archive := zip.NewWriter(w)
	add := func(name string, content []byte) error {
		f, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: contents.Made})
		if err == nil {
			_, err = f.Write(content)
		}
		return err
	}
	var mu sync.Mutex // guards archive and contents
	var g errgroup.Group
	g.SetLimit(partsAtOnce)
	for _, p := range parts {
		g.Go(func() error {
			content, err := p.fetch()
			mu.Lock()
			defer mu.Unlock()
			cfg.Progress(len(contents.Files)+len(contents.Missing)+1, len(parts))
			if err != nil {
				contents.Missing[p.name] = status.Convert(err).Message()
				return nil
			}
			contents.Files = append(contents.Files, p.name)
			return add(p.name, content)
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
		return nil, err
	}
	slices.Sort(contents.Files)
	table, err := encode(contents)
	return contents, cmp.Or(err, add("contents.json", table), archive.Close())
}

func encode(v any) ([]byte, error) { return json.MarshalIndent(v, "", "  ") }

// one encodes the result of a call.
func (r redactor) one(m gproto.Message, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return encode(r.message(m.ProtoReflect()))
}

// list returns a part with the messages that a call returns.
func list[M gproto.Message](ctx context.Context, r redactor, name string, call func(context.Context) ([]M, error)) part {
	return part{name, func() ([]byte, error) {
		messages, err := call(ctx)
		if err != nil {
			return nil, err
		}
		out := make([]any, len(messages))
		for i, m := range messages {
			out[i] = r.message(m.ProtoReflect())
		}
		return encode(out)
	}}
}

func clusterParts(ctx context.Context, admin *client.Admin, r redactor) []part {
	return []part{
		{"settings.json", func() ([]byte, error) { return r.one(admin.ListSettings(ctx)) }},
		{"upgrade.json", func() ([]byte, error) { return r.one(admin.UpgradeStatus(ctx)) }},
		{"top-ranges.json", func() ([]byte, error) { return r.one(admin.TopRanges(ctx, listMax)) }},
		{"slow-calls.json", func() ([]byte, error) {
			return r.one(admin.SlowCalls(ctx, &vipkvpb.ListSlowCallsRequest{Limit: listMax}))
		}},
		list(ctx, r, "capacity.json", admin.Capacity),
		list(ctx, r, "tenants.json", admin.ListTenants),
		list(ctx, r, "operators.json", func(ctx context.Context) ([]*vipkvpb.Operator, error) {
			return admin.ListOperators(ctx, 0)
		}),
		list(ctx, r, "events.json", func(ctx context.Context) ([]*vipkvpb.ClusterEvent, error) {
			events, _, err := admin.LatestEvents(ctx, &vipkvpb.ListEventsRequest{}, eventsMax)
			return events, err
		}),
		list(ctx, r, "ranges.json", func(ctx context.Context) (all []*vipkvpb.RangeInfo, err error) {
			for after := []byte(nil); ; {
				var page []*vipkvpb.RangeInfo
				page, after, err = admin.ListRanges(ctx, after, 0)
				if all = append(all, page...); err != nil || len(after) == 0 {
					return all, err
				}
			}
		}),
	}
}

func nodeParts(ctx context.Context, cfg Config, n *vipkvpb.Node) []part {
	dir := fmt.Sprintf("nodes/%d/", n.Id)
	parts := []part{{dir + "metrics.txt", func() ([]byte, error) { return metrics(ctx, n) }}}
	for _, kind := range []string{"goroutine", "heap"} {
		parts = append(parts, part{dir + kind + ".pprof", func() (profile []byte, err error) {
			err = cfg.OnNode(ctx, n, func(admin *client.Admin) (err error) {
				profile, err = admin.Profile(ctx, kind, 0)
				return err
			})
			return profile, err
		}})
	}
	return parts
}

// metrics fetches a node's metrics from its HTTP port.
func metrics(ctx context.Context, n *vipkvpb.Node) ([]byte, error) {
	if loopback(n.HttpAddress) && !loopback(n.ClientAddress) { // another node might answer there
		return nil, fmt.Errorf("its HTTP port %s is open only on its own machine", n.HttpAddress)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HttpAddress+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: metricsTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := direct.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", req.URL, resp.Status)
	}
	return io.ReadAll(io.LimitReader(resp.Body, metricsBytesMax))
}

func loopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
