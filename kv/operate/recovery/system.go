package recovery

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// recordsPerCommit keeps Save within the limits of one command.
const recordsPerCommit = 128

// systemRange reads and writes the records of a stopped store. It implements tenant.SystemKV and placement.State, but
// Save is not atomic: nothing uses the store before the recovery is complete (I2).
type systemRange struct {
	reader     storage.Reader
	writer     engine.Engine // nil: read only
	domain     *encryption.Domain
	now        proto.Timestamp // above all stored versions
	addedBytes int64
}

func (s *systemRange) evaluate(ctx context.Context, request gproto.Message) (*mvcc.Result, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Message: request})
	if err := errors.Join(err, ctx.Err()); err != nil {
		return nil, err
	}
	_, end := keys.TenantSpan(proto.SystemTenant)
	return mvcc.Evaluate(&mvcc.Env{Reader: s.reader, Sealer: s.domain, Tenant: proto.SystemTenant, End: end, Now: s.now,
		Draw: func(b []byte) { _, _ = rand.Read(b) }}, cmd) // Read never fails
}

// useRootKey makes the writes use the cluster's active root key, which need not be the one that the keyfile names.
func (s *systemRange) useRootKey(ctx context.Context) error {
	value, _, found, err := s.Get(ctx, tenant.RootKeyRecordKey)
	if err != nil || !found {
		return err
	}
	record := &internalpb.RootKeyRecord{}
	if err := gproto.Unmarshal(value, record); err != nil {
		return fmt.Errorf("decode the record %q: %w", tenant.RootKeyRecordKey, err)
	}
	return encryption.UseRootKey(s.domain, record.Id)
}

// Get implements tenant.SystemKV.
func (s *systemRange) Get(ctx context.Context, key string) (value []byte, version uint64, found bool, err error) {
	res, err := s.evaluate(ctx, &vipkvpb.GetRequest{Key: []byte(key)})
	if err != nil {
		return nil, 0, false, fmt.Errorf("read %s: %w", key, err)
	}
	got := mvcc.AnswerOf[*vipkvpb.GetResponse](res.Response)
	return got.Value, got.Version, got.Found, nil
}

// Scan implements tenant.SystemKV.
func (s *systemRange) Scan(ctx context.Context, prefix string) ([]tenant.Item, error) {
	return s.ScanSpan(ctx, tenant.PrefixSpan(prefix))
}

// ScanSpan implements tenant.SystemKV.
func (s *systemRange) ScanSpan(ctx context.Context, span tenant.Span) (items []tenant.Item, err error) {
	for start := []byte(span.Start); len(start) > 0; {
		res, err := s.evaluate(ctx, &vipkvpb.ScanRequest{Start: start, End: []byte(span.End), KeysOnly: span.KeysOnly})
		if err != nil {
			return nil, fmt.Errorf("scan %s: %w", span.Start, err)
		}
		for _, item := range mvcc.AnswerOf[*vipkvpb.ScanResponse](res.Response).Items {
			items = append(items, tenant.Item{Key: string(item.Key), Value: item.Value, Version: item.Version})
		}
		if span.Limit > 0 && len(items) >= span.Limit {
			return items[:span.Limit], nil
		}
		start = res.Response.ResumeKey
	}
	return items, nil
}

// Commit implements tenant.SystemKV.
func (s *systemRange) Commit(ctx context.Context, conditions []tenant.Condition, mutations []tenant.Mutation) error {
	req := &vipkvpb.CommitRequest{}
	for _, c := range conditions {
		req.Conditions = append(req.Conditions, &vipkvpb.Condition{Key: []byte(c.Key), Version: c.Version})
	}
	for _, m := range mutations {
		req.Mutations = append(req.Mutations, &vipkvpb.Mutation{Key: []byte(m.Key), Value: m.Value, Delete: m.Delete})
	}
	res, err := s.evaluate(ctx, req)
	if err != nil {
		return err
	}
	s.now++
	s.addedBytes += res.DeltaBytes
	return s.writer.Commit(res.Batch, false)
}

// Load implements placement.State.
func (s *systemRange) Load(ctx context.Context, _ uint64, prefix string) (kvs []placement.KV, err error) {
	items, err := s.Scan(ctx, prefix)
	for _, item := range items {
		kvs = append(kvs, placement.KV{Key: []byte(item.Key), Value: item.Value})
	}
	return kvs, err
}

// Save implements placement.State.
func (s *systemRange) Save(ctx context.Context, _ uint64, puts []placement.KV, deletes [][]byte) error {
	var mutations []tenant.Mutation
	for _, kv := range puts {
		mutations = append(mutations, tenant.Mutation{Key: string(kv.Key), Value: kv.Value})
	}
	for _, key := range deletes {
		mutations = append(mutations, tenant.Mutation{Key: string(key), Delete: true})
	}
	for chunk := range slices.Chunk(mutations, recordsPerCommit) {
		if err := s.Commit(ctx, nil, chunk); err != nil {
			return err
		}
	}
	return nil
}
