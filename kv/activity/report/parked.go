package report

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A pool serves while the shared nodes, which store the rows, are down. A crash would then lose the proof that it has served. So its
// nodes park their rows in the system range, without which nobody is served. The leader of that range moves them to the store later.

const (
	// parkedPrefix and a row's key name a vipkvpb.Mutation in the system range.
	parkedPrefix = "parked/"
	// The system range never splits. So a round parks at most parkedPerRound rows, and none while more than parkedMax are unwritten.
	parkedPerRound, parkedMax = 64, 1024
	// probeTimeout is how long the store may take to answer before rows are parked.
	probeTimeout = time.Second
)

// mayNeedParking reports whether some range is down, which may be that of the store.
func (r *Recorder) mayNeedParking() bool {
	return r.cfg.ClusterVersion.Open(version.Outcomes) && !r.cfg.AllRangesWork()
}

// parkIfCutOff parks the changed rows if the store does not answer.
func (r *Recorder) parkIfCutOff(ctx context.Context) error {
	if !r.mayNeedParking() {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := r.storedItem(limited, stepsPrefix(r.slot.Load()/slotsPerDay)); err == nil {
		return nil
	}
	_, err := r.park(ctx)
	return err
}

// park stores the changed rows without their users and streams, which no erasure would find (I4). all is true if none is left.
func (r *Recorder) park(ctx context.Context) (all bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	select {
	case r.parkTurn <- struct{}{}:
		defer func() { <-r.parkTurn }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	unwritten, unnamed := 0, 0
	rows := r.unwritten(func(w *row) bool {
		if unwritten++; w.customer.Name == "" {
			unnamed++
		}
		return w.changes != w.parked && w.customer.Name != "" && w.tenant != proto.SystemTenant
	})
	if unwritten > parkedMax {
		return false, nil
	}
	var copies []rowCopy
	var writes []*vipkvpb.Mutation
	for _, w := range rows[:min(len(rows), parkedPerRound)] {
		c := r.copyOf(w)
		c.encoded.Users, c.encoded.Streams, c.encoded.SealedNames = nil, nil, nil
		write, err := put(c.key, c.encoded, weekDays)
		if err != nil {
			return false, err
		}
		copies, writes = append(copies, c), append(writes, write)
	}
	outages := r.partial.unwritten()
	for _, o := range outages[max(len(outages)-2, 0):] { // earlier rounds have parked the others
		writes = append(writes, r.partialWrite(o))
	}
	if err := r.putParked(ctx, writes); err != nil {
		return false, err
	}
	for _, c := range copies {
		r.locked(c.of, func() { c.of.parked = c.changes })
	}
	return len(copies) == len(rows) && unnamed == 0, nil
}

func (r *Recorder) putParked(ctx context.Context, writes []*vipkvpb.Mutation) error {
	var puts []tenant.Mutation
	for _, write := range writes {
		value, err := gproto.Marshal(write)
		if err != nil {
			return err
		}
		puts = append(puts, tenant.Mutation{Key: parkedPrefix + string(write.Key), Value: value})
	}
	if len(puts) == 0 {
		return nil
	}
	return r.cfg.System.Commit(ctx, nil, puts)
}

// unpark moves all parked rows to the store, if this node leads the system range.
func (r *Recorder) unpark(ctx context.Context) (err error) {
	span := tenant.PrefixSpan(parkedPrefix + "report/")
	span.Limit = parkedPerRound
	for more := true; more && err == nil && r.cfg.LeadsSystemRange() && r.cfg.ClusterVersion.Open(version.Outcomes); {
		more, err = r.unparkPage(ctx, &span)
	}
	return err
}

// unparkPage moves the first rows of a span, and takes them out of it.
func (r *Recorder) unparkPage(ctx context.Context, span *tenant.Span) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	items, err := r.cfg.System.ScanSpan(ctx, *span)
	if err != nil {
		return false, err
	}
	for _, item := range items {
		if err := r.unparkRow(ctx, item); err != nil {
			return false, fmt.Errorf("move %s: %w", item.Key, err)
		}
		span.Start = item.Key + "\x00"
	}
	return len(items) == span.Limit, nil
}

// unparkRow stores a parked row, unless its writer has meanwhile stored a later state of it (I1).
func (r *Recorder) unparkRow(ctx context.Context, item tenant.Item) error {
	write := &vipkvpb.Mutation{}
	if err := gproto.Unmarshal(item.Value, write); err != nil {
		return err
	}
	stored, err := r.storedItem(ctx, string(write.Key))
	if err != nil {
		return err
	}
	parkedProgress, err1 := progressOf(write.Key, write.Value)
	storedProgress, err2 := progressOf(write.Key, stored.GetValue())
	if err = errors.Join(err1, err2); err == nil && parkedProgress > storedProgress {
		err = r.cfg.Store.WriteIf(ctx, write, stored.GetVersion())
	}
	if err != nil {
		return err
	}
	return r.cfg.System.Commit(ctx, []tenant.Condition{{Key: item.Key, Version: item.Version}}, []tenant.Mutation{{Key: item.Key, Delete: true}})
}

// storedItem returns nil if the store lacks the key.
func (r *Recorder) storedItem(ctx context.Context, key string) (*vipkvpb.Item, error) {
	return firstItem(ctx, r.cfg.Store, key, key+"\x00")
}

// progressOf returns a number that grows with each change that a row's writer makes. It is 0 for an empty value.
func progressOf(key, value []byte) (n uint64, err error) {
	if strings.HasPrefix(string(key), partialFolder) && len(value) > 0 {
		var o partialOutage
		err = json.Unmarshal(value, &o)
		return uint64(o.Last), err
	}
	row := &internalpb.ReportRow{}
	err = gproto.Unmarshal(value, row)
	for _, op := range row.Operations {
		n += op.Served + op.Failed + op.Refused
	}
	return n, err
}
