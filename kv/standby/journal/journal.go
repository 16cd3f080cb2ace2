// Package journal reads and writes the stored rows and the write batches of paired tenants, in all ranges of one cluster.
//
// It keeps no state in memory, knows no kind of row, and uses no encryption key. On a primary it answers the standby (Begin, Round, Rows,
// Trim). On a standby it stores what package follow has received (Stage, Apply, Open). All but Rows and Apply send one command
// to each range, however many tenants that has.
//
// Decided in ADR 0095.
package journal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// commandTimeout bounds a command with all its attempts. It outlasts an election.
	commandTimeout = 5 * time.Second
	// rangesAtOnce bounds the commands in flight of one call, and with them the memory of their answers.
	rangesAtOnce = 16
	// tenantsPerCommand bounds the log entry of a command.
	tenantsPerCommand = 1024
)

// Fences is what a node knows of the tenants' pairings. *tenant.Fences implements it.
type Fences interface {
	// Learn returns nil once Pairing reflects all that was stored before the call.
	Learn(context.Context) error
	Pairing(proto.TenantID) proto.Pairing
	IsPaired(proto.TenantID) bool
}

// Config configures a Journal. All fields are required.
type Config struct {
	Router *route.Router
	// Now takes a fresh timestamp from the oracle.
	Now    func(context.Context) (proto.Timestamp, error)
	Fences Fences
	Ranges spans.Lister
}

// Journal is safe for concurrent use. Every call can be repeated after an error.
type Journal struct {
	cfg       Config
	recording chan struct{} // capacity 1; held in Feed.change, so that the calls on one node do not conflict
}

// New returns a Journal.
func New(cfg Config) *Journal { return &Journal{cfg, make(chan struct{}, 1)} }

// Now takes a fresh timestamp of this cluster.
func (j *Journal) Now(ctx context.Context) (proto.Timestamp, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return j.cfg.Now(ctx)
}

// Failures has the errors of the tenants for which a call has failed. It has succeeded for the others.
type Failures map[proto.TenantID]error

// Err returns the error of the first tenant, or nil.
func (f Failures) Err() error {
	if len(f) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(f)))
	return fmt.Errorf("tenant %d: %w", first, f[first])
}

// At gives one position to several tenants.
func At(ids []proto.TenantID, at proto.Timestamp) []*internalpb.JournalTenant {
	tenants := make([]*internalpb.JournalTenant, len(ids))
	for i, id := range ids {
		tenants[i] = &internalpb.JournalTenant{Id: uint32(id), At: uint64(at)}
	}
	return tenants
}

func (j *Journal) send(ctx context.Context, t proto.TenantID, m gproto.Message) (*mvcc.Response, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: m})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return j.cfg.Router.Send(ctx, cmd)
}

// part is some tenants, in the order of their ids, and a span of replicated keys.
type part struct {
	tenants    []*internalpb.JournalTenant
	start, end []byte
}

// ask sends a request for a part to its range. The request must not be used again, because a late attempt may still read it.
func (j *Journal) ask(ctx context.Context, p part, req *internalpb.RangeJournalRequest) (*internalpb.RangeJournalResponse, error) {
	req.Tenants, req.Start, req.End = p.tenants, p.start, p.end
	resp, err := j.send(ctx, proto.TenantID(p.tenants[0].Id), req)
	return mvcc.AnswerOf[*internalpb.RangeJournalResponse](resp), err
}

// from returns what is left of a part from a key on.
func (p part) from(key []byte) part {
	first := uint32(keys.TenantOf(key))
	p.tenants = p.tenants[sort.Search(len(p.tenants), func(i int) bool { return p.tenants[i].Id >= first }):]
	if len(p.tenants) == 0 || bytes.Compare(key, p.end) >= 0 {
		return part{}
	}
	p.start = keys.Anchor(proto.TenantID(p.tenants[0].Id), key)
	return p
}

// before returns as much of a part as one command can take to a range that ends at a key, which may be empty.
func (p part) before(end []byte) part {
	if len(end) > 0 && bytes.Compare(end, p.end) < 0 {
		p.end = end
	}
	prefix := func(i int) []byte { return keys.TenantPrefix(proto.TenantID(p.tenants[i].Id)) }
	n := sort.Search(len(p.tenants), func(i int) bool { return bytes.Compare(prefix(i), p.end) >= 0 })
	if n > tenantsPerCommand {
		n, p.end = tenantsPerCommand, prefix(tenantsPerCommand)
	}
	p.tenants = p.tenants[:n]
	return p
}

// eachRange divides the keys of tenants by their ranges, and visits the parts concurrently. If visit returns
// mvcc.ErrMultiRange, its part is divided again.
func (j *Journal) eachRange(ctx context.Context, tenants []*internalpb.JournalTenant, visit func(part) error) Failures {
	var mu sync.Mutex
	failed := Failures{}
	fail := func(p part, err error) {
		mu.Lock()
		defer mu.Unlock()
		for _, t := range p.tenants {
			failed[proto.TenantID(t.Id)] = err
		}
	}
	var divide func(rest part, atOnce int)
	divide = func(rest part, atOnce int) {
		var visits errgroup.Group
		visits.SetLimit(atOnce)
		for len(rest.tenants) > 0 {
			d, err := j.cfg.Router.Range(ctx, rest.start)
			if err != nil {
				fail(rest, err)
				break
			}
			p := rest.before(d.End)
			rest = rest.from(p.end)
			visits.Go(func() error {
				if err := visit(p); errors.Is(err, mvcc.ErrMultiRange) {
					divide(p, 1)
				} else if err != nil {
					fail(p, err)
				}
				return nil
			})
		}
		_ = visits.Wait()
	}
	sorted := slices.SortedFunc(slices.Values(tenants), func(a, b *internalpb.JournalTenant) int { return cmp.Compare(a.Id, b.Id) })
	all := part{tenants: sorted, end: keys.TenantPrefix(keys.InternalTenant)}
	if n := len(sorted); n > 0 && sorted[n-1].Id >= uint32(keys.InternalTenant) {
		fail(all, errors.New("the internal tenant cannot be paired"))
	} else {
		divide(all.from(nil), rangesAtOnce)
	}
	return failed
}

// Confirm returns nil once all ranges of the tenants go by the pairings that were stored before the call. After that, no write
// of a standby takes effect above a fresh timestamp.
func (j *Journal) Confirm(ctx context.Context, ids []proto.TenantID) error {
	return j.eachRange(ctx, At(ids, 0), func(p part) error {
		_, err := j.ask(ctx, p, &internalpb.RangeJournalRequest{Op: internalpb.RangeJournalRequest_CONFIRM})
		return err
	}).Err()
}
