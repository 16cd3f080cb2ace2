package tenant

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// fencePrefix begins the keys that name the fenced tenants. Such a key changes only together with the tenant's record.
	fencePrefix = "tenant/fence/"
	// fencesKey is written with each change of these keys, so its version says whether a list of them is current.
	fencesKey = "tenant/fences"
	// learnTimeout bounds a call of Fences.Learn.
	learnTimeout = 5 * time.Second
)

func fenceKey(t proto.TenantID) string { return fmt.Sprintf("%s%010d", fencePrefix, t) }

// fenceMutations returns the writes, if any, after which a tenant has a fence exactly if record says that it is
// suspended. They must be committed on the condition that the stored record is unchanged.
func (r *Registry) fenceMutations(ctx context.Context, record *internalpb.TenantRecord) ([]Mutation, error) {
	key, wanted := fenceKey(proto.TenantID(record.Id)), record.Phase == suspended
	if wanted && !r.cfg.ClusterVersion.Open(version.Lifecycle) {
		return nil, nil
	}
	_, _, exists, err := r.cfg.KV.Get(ctx, key)
	if err != nil || exists == wanted {
		return nil, err
	}
	if !wanted {
		return []Mutation{{Key: key, Delete: true}, {Key: fencesKey, Value: []byte{1}}}, nil
	}
	return []Mutation{{Key: key, Value: []byte{1}}, {Key: fencesKey, Value: []byte{1}}}, nil
}

// Fences is what one node knows of the fenced tenants. It implements txn.Fences, which says when it is read again. It is
// safe for concurrent use.
type Fences struct {
	// ForgetKeys, if set, is called before Pair shows that a tenant has become the primary or accepts erasures, because the peer
	// may have rotated its keys. Set it before the first Learn.
	ForgetKeys func(proto.TenantID)

	kv     func() SystemKV
	fenced atomic.Pointer[map[proto.TenantID]bool] // never changed in place
	pairs  atomic.Pointer[knownPairs]
	begun  atomic.Uint64 // the number of reads that have begun

	turn    chan struct{} // capacity 1; its holder owns the fields below
	done    uint64        // the number of the last read that succeeded
	version uint64        // of fencesKey; fenced is at least as new
}

// NewFences returns Fences that know no fenced tenant. kv is first called by Learn.
func NewFences(kv func() SystemKV) *Fences {
	f := &Fences{kv: kv, turn: make(chan struct{}, 1)}
	f.fenced.Store(&map[proto.TenantID]bool{})
	f.pairs.Store(new(knownPairs))
	return f
}

// Fenced implements txn.Fences.
func (f *Fences) Fenced(t proto.TenantID) bool { return (*f.fenced.Load())[t] }

// Learn implements txn.Fences. Calls that wait together share one read.
func (f *Fences) Learn(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, learnTimeout)
	defer cancel()
	err := f.learn(limited)
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	// The cause is not wrapped, or a client could mistake it for an error of the range that it has addressed.
	return fmt.Errorf("%w: %v", rpcerr.Throttled("suspensions cannot be checked now", throttleWait), err)
}

func (f *Fences) learn(ctx context.Context) error {
	before := f.begun.Load()
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if f.done > before {
		return nil
	}
	number := f.begun.Add(1)
	_, version, _, err := f.kv().Get(ctx, fencesKey)
	if err == nil && version != f.version {
		err = f.list(ctx)
	}
	if err == nil {
		f.done, f.version = number, version
	}
	return err
}

func (f *Fences) list(ctx context.Context) error {
	span := PrefixSpan(fencePrefix)
	span.KeysOnly = true
	items, err := f.kv().ScanSpan(ctx, span)
	if err != nil {
		return err
	}
	fenced := make(map[proto.TenantID]bool, len(items))
	for _, item := range items {
		t, err := parseID(strings.TrimPrefix(item.Key, fencePrefix))
		if err != nil {
			return fmt.Errorf("%q is not the key of a fence", item.Key)
		}
		fenced[t] = true
	}
	pairs, err := f.readPairs(ctx, fenced)
	if err != nil {
		return err
	}
	f.fenced.Store(&fenced)
	f.pairs.Store(pairs)
	return nil
}
