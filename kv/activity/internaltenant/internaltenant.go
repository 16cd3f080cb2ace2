// Package internaltenant stores what the cluster records about itself, such as usage.
//
// The internal tenant is an ordinary tenant: its values are sealed with keys of its own, and its ranges split, move and
// are collected like all others. So its data stays out of the system range, which never splits and serves the oracle.
// It has the id keys.InternalTenant, no name and no credentials, and no list of tenants shows it. It is created by the
// first call after the gate version.Quotas has opened. Its commands bypass admission, so they have no quota.
//
// Each user of the package keeps its keys and streams under a prefix of its own, such as "usage/".
package internaltenant

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Config configures a Store. All fields are required.
type Config struct {
	Router *route.Router
	// Create makes the tenant's encryption keys unless they exist; see tenant.Registry.CreateInternal.
	Create func(context.Context) error
	// NowMs returns the cluster's time, in milliseconds since 1970.
	NowMs          func() int64
	ClusterVersion version.Source
}

// Store reads and writes the internal tenant from any node. It is safe for concurrent use. All methods return a
// *version.ClosedError while Available is false, and otherwise retry until their context ends.
type Store struct {
	cfg    Config
	exists atomic.Bool // Config.Create has succeeded
}

// New returns a Store.
func New(cfg Config) *Store { return &Store{cfg: cfg} }

// Available reports whether the cluster's version allows the internal tenant.
func (s *Store) Available() bool { return s.cfg.ClusterVersion.Open(version.Quotas) }

// ensure creates the tenant unless this Store knows that it exists.
func (s *Store) ensure(ctx context.Context) error {
	if s.exists.Load() {
		return nil
	}
	if err := s.cfg.ClusterVersion.Require(version.Quotas, "the cluster's record of its own activity"); err != nil {
		return err
	}
	if err := s.cfg.Create(ctx); err != nil {
		return fmt.Errorf("create the internal tenant: %w", err)
	}
	s.exists.Store(true)
	return nil
}

// send carries out a request that lies in one range.
func send[Answer gproto.Message](ctx context.Context, s *Store, request gproto.Message) (none Answer, err error) {
	if err := s.ensure(ctx); err != nil {
		return none, err
	}
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: keys.InternalTenant, Message: request})
	if err != nil {
		return none, err
	}
	if cmd.RequestID != nil && *cmd.RequestID == nil {
		var random [reqid.Length]byte
		_, _ = rand.Read(random[:]) // never fails
		id := reqid.New(s.cfg.NowMs(), random)
		*cmd.RequestID = &vipkvpb.RequestId{Id: id[:]}
	}
	resp, err := s.cfg.Router.Send(ctx, cmd)
	return mvcc.AnswerOf[Answer](resp), err
}

// run carries out a plan over several ranges. planErr is the error of making the plan.
func (s *Store) run(ctx context.Context, plan route.Plan, planErr error) error {
	if planErr != nil {
		return planErr
	}
	if err := s.ensure(ctx); err != nil {
		return err
	}
	return s.cfg.Router.Run(ctx, plan, route.AllowAll)
}

// mutationsPerCommit keeps the log entries of Write small, because tenants may share their range.
const mutationsPerCommit = 256

// Write puts and deletes keys; TtlMs is a key's retention. It is not atomic: after an error, any of the mutations may
// have been made. No key may occur twice, and 256 mutations must fit into 4 MiB.
func (s *Store) Write(ctx context.Context, mutations ...*vipkvpb.Mutation) error {
	key := func(m *vipkvpb.Mutation) []byte { return keys.Plain(keys.InternalTenant, m.Key) }
	for chunk := range slices.Chunk(mutations, mutationsPerCommit) {
		err := coordinator.PerRange(ctx, s.cfg.Router, chunk, key, func(part []*vipkvpb.Mutation) error {
			_, err := send[*vipkvpb.CommitResponse](ctx, s, &vipkvpb.CommitRequest{Mutations: part})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// WriteIf makes one mutation if its key has the given version. Otherwise it returns a *rpcerr.ConditionFailedError.
func (s *Store) WriteIf(ctx context.Context, m *vipkvpb.Mutation, version uint64) error {
	_, err := send[*vipkvpb.CommitResponse](ctx, s, &vipkvpb.CommitRequest{
		Conditions: []*vipkvpb.Condition{{Key: m.Key, Version: version}}, Mutations: []*vipkvpb.Mutation{m}})
	return err
}

// Scan returns one page of keys, as KV.Scan does.
func (s *Store) Scan(ctx context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	plan, err := mvcc.NewScanPlan(keys.InternalTenant, req)
	if err := s.run(ctx, plan, err); err != nil {
		return nil, err
	}
	return plan.Response(), nil
}

// Append appends records as Streams.Append does, and makes the stream keep them for the given time: at least a minute,
// or 0 for ever. To repeat a failed Append without duplicates, give the records client ids.
func (s *Store) Append(
	ctx context.Context, req *vipkvpb.AppendRequest, keep time.Duration,
) (*vipkvpb.AppendResponse, error) {
	resp, err := send[*vipkvpb.AppendResponse](ctx, s, req)
	if err != nil {
		return nil, err
	}
	head, err := send[*vipkvpb.HeadResponse](ctx, s, &vipkvpb.HeadRequest{Stream: req.Stream})
	if err == nil && head.KeepMs != keep.Milliseconds() {
		_, err = send[*vipkvpb.RetainResponse](ctx, s,
			&vipkvpb.RetainRequest{Stream: req.Stream, KeepMs: keep.Milliseconds()})
	}
	if err != nil {
		return nil, fmt.Errorf("set the retention of stream %s: %w", req.Stream, err)
	}
	return resp, nil
}

// Read returns one page of a stream's records, as Streams.Read does.
func (s *Store) Read(ctx context.Context, req *vipkvpb.ReadRequest) (*vipkvpb.ReadResponse, error) {
	plan, err := mvcc.NewReadPlan(keys.InternalTenant, req)
	if err := s.run(ctx, plan, err); err != nil {
		return nil, err
	}
	return plan.Response(), nil
}

// List returns one page of streams, as Streams.List does.
func (s *Store) List(ctx context.Context, req *vipkvpb.ListRequest) (*vipkvpb.ListResponse, error) {
	plan, err := mvcc.NewListPlan(keys.InternalTenant, req)
	if err := s.run(ctx, plan, err); err != nil {
		return nil, err
	}
	return plan.Response(), nil
}
