package succession

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/lineage"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	localRecord = "lineage"
	prefix      = "cluster/ancestor/"

	shareEvery   = time.Minute
	shareTimeout = 5 * time.Second
	retryAfter   = time.Second
)

// records is a lineage in its stored form, newest first. It is never changed in place.
type records []*internalpb.AncestorRecord

func keyOf(r *internalpb.AncestorRecord) string {
	return prefix + r.Step.GetHeirId() + "/" + r.Step.GetClusterId()
}

func (rs records) has(r *internalpb.AncestorRecord) bool {
	key := keyOf(r)
	return slices.ContainsFunc(rs, func(o *internalpb.AncestorRecord) bool { return keyOf(o) == key })
}

// with returns the union of two lineages.
func (rs records) with(more records) records {
	all := append(slices.DeleteFunc(slices.Clone(more), rs.has), rs...)
	slices.SortStableFunc(all, func(a, b *internalpb.AncestorRecord) int { return cmp.Compare(b.Step.GetMadeMs(), a.Step.GetMadeMs()) })
	return all
}

func (rs records) steps() (steps lineage.Steps) {
	for _, r := range rs {
		steps = append(steps, r.Step)
	}
	return steps
}

func readLocal(e engine.Engine) (records, error) {
	saved := new(internalpb.Lineage)
	value, err := e.Get(keys.Store(localRecord))
	if err == nil {
		err = gproto.Unmarshal(value, saved)
	}
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return nil, fmt.Errorf("read the store's lineage: %w", err)
	}
	return saved.Ancestors, nil
}

func writeLocal(e engine.Engine, rs records) error {
	value, err := gproto.Marshal(&internalpb.Lineage{Ancestors: rs})
	if err == nil {
		var b storage.Batch
		b.Set(keys.Store(localRecord), value)
		err = e.Commit(&b, true)
	}
	if err != nil {
		return fmt.Errorf("save the store's lineage: %w", err)
	}
	return nil
}

// Found adds a step to the lineage of the stopped stores that make a new cluster. It can be repeated.
func Found(stores []engine.Engine, step *internalpb.AncestorRecord) error {
	all := records{step}
	for _, e := range stores {
		known, err := readLocal(e)
		if err != nil {
			return err
		}
		all = all.with(known)
	}
	for _, e := range stores {
		if err := writeLocal(e, all); err != nil {
			return err
		}
	}
	return nil
}

// LineageConfig configures a Lineage. All fields are required.
type LineageConfig struct {
	Cluster [16]byte
	Engine  engine.Engine
	// System returns the system range. It is first called by Run, Steps or NoteRestore.
	System         func() tenant.SystemKV
	NowMs          func() int64 // the cluster's time
	ClusterVersion version.Source
	Events         event.Sink
}

// Lineage is a node's access to the lineage of its cluster. It is safe for concurrent use.
type Lineage struct {
	cfg  LineageConfig
	self string

	mu    sync.Mutex
	saved records // on the store; only Run changes it
}

// OpenLineage reads the part of the lineage that the store knows.
func OpenLineage(cfg LineageConfig) (*Lineage, error) {
	saved, err := readLocal(cfg.Engine)
	return &Lineage{cfg: cfg, self: hex.EncodeToString(cfg.Cluster[:]), saved: saved}, err
}

func (l *Lineage) local() records {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.saved
}

// shared returns the steps that the system range has.
func (l *Lineage) shared(ctx context.Context) (rs records, err error) {
	if !l.cfg.ClusterVersion.Open(version.Succession) {
		return nil, nil
	}
	items, err := l.cfg.System().Scan(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's lineage: %w", err)
	}
	for _, item := range items {
		r := new(internalpb.AncestorRecord)
		if err := gproto.Unmarshal(item.Value, r); err != nil {
			return nil, fmt.Errorf("read %s: %w", item.Key, err)
		}
		rs = append(rs, r)
	}
	return rs, nil
}

// Steps returns the lineage, newest first. With an error, it returns the steps that the store knows.
func (l *Lineage) Steps(ctx context.Context) (lineage.Steps, error) {
	shared, err := l.shared(ctx)
	return l.local().with(shared).steps(), err
}

// NoteRestore adds the origin of a new tenant to the lineage, if that is the backup of a cluster which it lacks.
func (l *Lineage) NoteRestore(ctx context.Context, origin *vipkvpb.TenantOrigin) error {
	from := origin.GetClusterId()
	if id, err := hex.DecodeString(from); err != nil || len(id) != len(l.cfg.Cluster) || from == l.self ||
		origin.Kind != lineage.Restore || !l.cfg.ClusterVersion.Open(version.Succession) {
		return nil
	}
	if steps, err := l.Steps(ctx); err != nil || steps.Descends(l.self, from) {
		return err
	}
	return l.publish(ctx, &internalpb.AncestorRecord{Step: &vipkvpb.ClusterAncestor{ClusterId: from, HeirId: l.self,
		Kind: lineage.Restore, At: origin.At, MadeMs: l.cfg.NowMs()}})
}

// publish stores a step in the system range and emits its event, unless another call has done so.
func (l *Lineage) publish(ctx context.Context, r *internalpb.AncestorRecord) error {
	value, err := gproto.Marshal(r)
	if err == nil {
		err = l.cfg.System().Commit(ctx, []tenant.Condition{{Key: keyOf(r)}}, []tenant.Mutation{{Key: keyOf(r), Value: value}})
	}
	if _, exists := errors.AsType[*rpcerr.ConditionFailedError](err); exists {
		return nil
	}
	if err != nil {
		return fmt.Errorf("record the cluster's lineage: %w", err)
	}
	l.cfg.Events.Emit(event.Event{Kind: event.Cluster}, "cluster %s %s", r.Step.GetHeirId(), lineage.Describe(r.Step))
	return nil
}

// Run keeps the steps of the store and of the system range the same, until ctx ends.
func (l *Lineage) Run(ctx context.Context) error {
	for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; {
		if pause = retryAfter; l.cfg.ClusterVersion.Open(version.Succession) && l.share(ctx) == nil {
			pause = shareEvery
		}
	}
	return nil
}

func (l *Lineage) share(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	shared, err := l.shared(ctx)
	if err != nil {
		return err
	}
	local := l.local()
	for _, r := range slices.DeleteFunc(slices.Clone(local), shared.has) {
		if err := l.publish(ctx, r); err != nil {
			return err
		}
	}
	all := local.with(shared)
	if len(all) == len(local) {
		return nil
	}
	if err := writeLocal(l.cfg.Engine, all); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.saved = all
	return nil
}

// recoveries returns the steps whose ancestors this cluster supersedes (I1), as far as the store knows them (I3).
func (l *Lineage) recoveries() records {
	local := l.local()
	steps := local.steps()
	return slices.DeleteFunc(slices.Clone(local), func(r *internalpb.AncestorRecord) bool {
		return r.Step.GetKind() != lineage.Recovery || !steps.Supersedes(l.self, r.Step.ClusterId)
	})
}
