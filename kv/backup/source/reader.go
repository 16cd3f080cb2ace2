// Package source is a node's side of backups: it reads a tenant's rows at a timestamp, seals them into frames, and keeps
// the holds of backup jobs. Nodes know no destination; package backup stores the frames. Admission authorises the calls.
package source

import (
	"context"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The limits of a page. A single row may exceed pageBytes.
const (
	pageBytes = 1 << 20
	pageRows  = 10_000
)

// Reader reads the rows of tenants, in clear. The gate version.Backups must be open.
type Reader struct {
	// Send executes a command on the leader of its range, as route.Router.Send does.
	Send func(context.Context, *mvcc.Command) (*mvcc.Response, error)

	standbys Standbys // nil unless the tenant is a standby
}

// Query selects the versions in (From, To] of one section, or its state at To if From is 0.
type Query struct {
	Tenant   proto.TenantID
	Section  vipkvpb.BackupSection
	From, To proto.Timestamp
	// Start and End bound the keys, or the names of the streams. An empty End is no bound.
	Start, End []byte
}

// Cursor is a position in the rows of a query. The zero value is the start.
type Cursor struct {
	Key     []byte
	Version uint64
	Done    bool
}

// Page returns the next rows from one range. It may return none before next.Done. If the versions are no longer stored,
// it fails with *rpcerr.BelowSafePointError.
func (r Reader) Page(ctx context.Context, q Query, at Cursor) (rows []*vipkvpb.Change, next Cursor, err error) {
	if q.To == 0 || q.Section < frame.Keys || q.Section > frame.Members || q.Section == frame.Description {
		return nil, at, rpcerr.Invalid("backup", "needs a timestamp and a section with rows")
	}
	page, err := r.round(ctx, q.Tenant, &internalpb.RoundRequest{
		Backup: q.Section, Streams: q.Section != frame.Keys, From: uint64(q.From), To: uint64(q.To),
		Start: q.Start, End: q.End, ResumeKey: at.Key, ResumeVersion: at.Version, Limit: pageRows, MaxBytes: pageBytes})
	if err != nil {
		return nil, at, err
	}
	return page.Changes, Cursor{Key: page.ResumeKey, Version: page.ResumeVersion, Done: len(page.ResumeKey) == 0}, nil
}

func (r Reader) round(ctx context.Context, t proto.TenantID, req *internalpb.RoundRequest) (*internalpb.RoundResponse, error) {
	if r.standbys != nil {
		return r.roundOfStandby(ctx, t, req)
	}
	return coordinator.Execute[*internalpb.RoundResponse](ctx, r.Send, t, req)
}
