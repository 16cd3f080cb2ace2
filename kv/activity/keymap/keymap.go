// Package keymap records how the load lies on the keys over time.
//
// Leaders divide the load of their ranges among the prefixes of sampled keys (txn/traffic), and send that with their
// heartbeats. Every ten seconds, the Recorder on the placement driver's node adds up the last report of each node, and
// stores the sum as a column in the internal tenant. It also stores the means of each minute and quarter of an hour.
// Any node can read the columns. An idle cluster stores nothing.
package keymap

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// entriesMax bounds a column, so that all columns of a Scale fit into one answer.
const entriesMax = 192

// Scale is a resolution of the map: the time of one column, and for how long columns are kept.
type Scale struct{ Step, Keep time.Duration }

// Scales returns the resolutions, the finest first.
func Scales() []Scale {
	return []Scale{{10 * time.Second, 15 * time.Minute}, {time.Minute, 2 * time.Hour}, {15 * time.Minute, 24 * time.Hour}}
}

func (s Scale) key(startMs int64) []byte {
	return fmt.Appendf(nil, "keymap/%d/%019d", int(s.Step.Seconds()), startMs)
}

// Store is the internal tenant.
type Store interface {
	Available() bool
	Write(ctx context.Context, mutations ...*vipkvpb.Mutation) error
	Scan(ctx context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error)
}

// Config configures a Recorder. All fields are required.
type Config struct {
	Store          Store
	NowMs          func() int64 // the cluster's time
	Leads          func() bool  // whether this node leads the system range
	Logger         *slog.Logger
	ClusterVersion version.Source
	// Tenants returns the tenants that are not deleted. Only their keys are shown.
	Tenants func(context.Context) (map[proto.TenantID]bool, error)
}

// Recorder writes and reads the map. It is safe for concurrent use, and needs Run.
type Recorder struct {
	cfg   Config
	means []mean // one for each scale; owned by Run

	mu struct {
		sync.Mutex
		reports   map[uint64]report       // by node
		tenants   map[proto.TenantID]bool // the last result of Config.Tenants
		tenantsMs int64                   // when it was asked for
	}
}

type report struct {
	keys      []*vipkvpb.KeyLoad
	expiresMs int64
}

// mean is the newest column of a scale.
type mean struct {
	startMs int64
	sum     []*vipkvpb.KeyLoad
	samples int
}

// New returns a Recorder.
func New(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg, means: make([]mean, len(Scales()))}
	r.mu.reports = map[uint64]report{}
	return r
}

// Report replaces a node's report. The load of the cluster's own records is left out.
func (r *Recorder) Report(node uint64, load *internalpb.LoadReport) {
	rep := report{expiresMs: r.cfg.NowMs() + 2*load.IntervalMs}
	for _, k := range load.Keys {
		if t := keys.TenantOf(k.First); k.Load > 0 && t != keys.InternalTenant && t != 0 {
			rep.keys = append(rep.keys, k)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.reports[node] = rep
}

// Run stores a column in the middle of each step until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	step := Scales()[0].Step
	for {
		past := time.Duration(r.cfg.NowMs()) * time.Millisecond % step
		if (wait.Real{}).Sleep(ctx, step+step/2-past) != nil {
			return nil
		}
		if !r.cfg.Leads() || !r.cfg.Store.Available() {
			clear(r.means)
			continue
		}
		limited, cancel := context.WithTimeout(ctx, step/2)
		err := r.record(limited)
		cancel()
		if err != nil && ctx.Err() == nil {
			r.cfg.Logger.Warn("a column of the key map was not stored", "error", err)
		}
	}
}

// record adds the present load to the newest column of each scale, and stores those that are due.
func (r *Recorder) record(ctx context.Context) error {
	now := r.cfg.NowMs()
	sample := r.sample(now)
	endsMinute := (now+Scales()[0].Step.Milliseconds())/60_000 > now/60_000
	var mutations []*vipkvpb.Mutation
	for i, scale := range Scales() {
		m := &r.means[i]
		if start := now - now%scale.Step.Milliseconds(); start != m.startMs {
			*m = mean{startMs: start}
		}
		m.sum, m.samples = Fold(append(m.sum, sample...), entriesMax), m.samples+1
		if len(m.sum) == 0 || i > 0 && !endsMinute {
			continue
		}
		column := &vipkvpb.KeyMapColumn{StartMs: m.startMs, Keys: Fold(m.sum, entriesMax)}
		for _, k := range column.Keys {
			n := float64(m.samples)
			k.Load, k.Reads, k.Writes, k.Bytes = k.Load/n, k.Reads/n, k.Writes/n, k.Bytes/n
			if !r.cfg.ClusterVersion.Open(version.Push) {
				k.Reads, k.Writes, k.Bytes = 0, 0, 0
			}
		}
		value, err := gproto.Marshal(column)
		if err != nil {
			return err
		}
		mutations = append(mutations, &vipkvpb.Mutation{Key: scale.key(m.startMs), Value: value, TtlMs: scale.Keep.Milliseconds()})
	}
	return r.cfg.Store.Write(ctx, mutations...)
}

// sample returns the entries of all current reports, and forgets the others.
func (r *Recorder) sample(nowMs int64) (entries []*vipkvpb.KeyLoad) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, rep := range r.mu.reports {
		if rep.expiresMs < nowMs {
			delete(r.mu.reports, node)
		} else {
			entries = append(entries, rep.keys...)
		}
	}
	return entries
}

// KeyMap serves Admin.KeyMap.
func (r *Recorder) KeyMap(ctx context.Context, req *vipkvpb.KeyMapRequest) (*vipkvpb.KeyMapResponse, error) {
	for _, scale := range Scales() {
		if scale.Step.Milliseconds() == req.StepMs {
			return r.read(ctx, scale, req.FromMs)
		}
	}
	return nil, rpcerr.Invalid("step_ms", fmt.Sprintf("is %d; it must be 10000, 60000 or 900000", req.StepMs))
}

func (r *Recorder) read(ctx context.Context, scale Scale, fromMs int64) (*vipkvpb.KeyMapResponse, error) {
	resp := &vipkvpb.KeyMapResponse{NowMs: r.cfg.NowMs()}
	tenants, err := r.tenants(ctx, resp.NowMs)
	if err != nil {
		return nil, err
	}
	scan := &vipkvpb.ScanRequest{Start: scale.key(max(fromMs, resp.NowMs-scale.Keep.Milliseconds(), 0)),
		End: scale.key(math.MaxInt64)}
	for {
		page, err := r.cfg.Store.Scan(ctx, scan)
		if err != nil {
			return nil, fmt.Errorf("read the key map: %w", err)
		}
		for _, item := range page.Items {
			column := &vipkvpb.KeyMapColumn{}
			if err := gproto.Unmarshal(item.Value, column); err != nil {
				return nil, fmt.Errorf("read %s: %w", item.Key, err)
			}
			resp.Columns = append(resp.Columns, HideDeleted(column, func(t proto.TenantID) bool { return tenants[t] }))
		}
		if scan.ResumeToken = page.ResumeToken; len(page.ResumeToken) == 0 {
			return resp, nil
		}
	}
}
