package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"google.golang.org/grpc"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Target is what a watch looks at. KeySpan, KeyPrefix, Stream and StreamPrefix make one.
type Target struct {
	message    *vipkvpb.WatchTarget
	routingKey []byte
}

// KeySpan is the keys in [start, end). An empty end is no bound.
func KeySpan(start, end []byte) Target {
	span := &vipkvpb.WatchTarget_Keys{Keys: &vipkvpb.KeySpan{Start: start, End: end}}
	return Target{&vipkvpb.WatchTarget{Kind: span}, routingKey(start)}
}

// KeyPrefix is the keys that begin with a prefix.
func KeyPrefix(prefix []byte) Target {
	return Target{&vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_KeyPrefix{KeyPrefix: prefix}}, routingKey(prefix)}
}

// Stream is one stream, which need not exist yet.
func Stream(name string) Target {
	return Target{&vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Stream{Stream: []byte(name)}}, streamRoutingKey(name)}
}

// StreamPrefix is the streams whose names begin with a prefix.
func StreamPrefix(prefix string) Target {
	kind := &vipkvpb.WatchTarget_StreamPrefix{StreamPrefix: []byte(prefix)}
	return Target{&vipkvpb.WatchTarget{Kind: kind}, streamRoutingKey(prefix)}
}

// WithMembers returns a target of streams whose watch also gets changes of the kind ChangeMember. Within a stream, these
// may arrive after records with greater versions. The tokens of both targets are interchangeable.
func (t Target) WithMembers() Target {
	return t.with(&vipkvpb.WatchTarget{Members: true})
}

// WithCursors is like WithMembers for changes of the kind ChangeCursor.
func (t Target) WithCursors() Target {
	return t.with(&vipkvpb.WatchTarget{Cursors: true})
}

// WithAnnotations is like WithMembers for changes of the kind ChangeAnnotation. The changes of one annotation are in order.
func (t Target) WithAnnotations() Target {
	return t.with(&vipkvpb.WatchTarget{Annotations: true})
}

// with returns the target with further options. It takes ownership of them.
func (t Target) with(options *vipkvpb.WatchTarget) Target {
	gproto.Merge(options, t.message)
	t.message = options
	return t
}

// ChangeKind says what a Change did.
type ChangeKind int

// The kinds of changes. The expiry of a value is none; see Change.Expires.
const (
	ChangePut ChangeKind = iota + 1
	ChangeDelete
	ChangeAppend
	ChangeReplace
	ChangeRedact
	ChangeTruncate
	ChangeRetain
	ChangeDeleteStream
	ChangeMember     // a member was set or removed; see Target.WithMembers
	ChangeCursor     // a read cursor has advanced; of several advances, only the newest may be delivered
	ChangeAnnotation // an annotation was set or deleted; see Target.WithAnnotations
	ChangeState      // a member's private state has changed; no Target has it, because it serves only FollowInbox
)

// String names the kind, such as "put" or "delete_stream".
func (k ChangeKind) String() string {
	return strings.ToLower(strings.TrimPrefix(vipkvpb.ChangeKind(k).String(), "CHANGE_KIND_"))
}

// Change is one change of a key or a stream.
type Change struct {
	Kind    ChangeKind
	Version uint64 // the commit timestamp

	Key     []byte    // of a put or a delete
	Value   []byte    // of a put
	Expires time.Time // of a put; zero: never

	Stream string // of all other kinds
	// Record is the record after an append, a replace or a redact. It has no body if it has been redacted since, which
	// its State says, or if Truncated is true.
	Record    Record
	Truncated bool          // the record has been truncated or its stream deleted since
	FloorSeq  uint64        // of a truncation or a stream's deletion: the records before this number are gone
	Keep      time.Duration // of a retain

	// Member is the member after a ChangeMember, without its ReadSeq. If it was removed, only User is set. A ChangeCursor
	// sets User and ReadSeq.
	Member  Member
	Removed bool // the user is no member any more
	Erased  bool // with Removed: by EraseUser

	// Annotation is the annotation after a ChangeAnnotation. It has no value if Deleted or Truncated is true.
	Annotation Annotation
	Deleted    bool
}

// Batch is some changes of a watch, with the position after them. The versions of a key and the appends to a stream are
// in order. There is no order across keys or streams, and the changes of a transaction may lie in several batches.
type Batch struct {
	// Changes may be empty. Watches of one client may share them, so they must not be modified.
	Changes []Change
	// Token continues the watch after this batch, for as long as the tenant's history lasts.
	Token []byte
	// Resolved is a timestamp at or below which no later batch has a change. It is 0 until the initial state is complete.
	Resolved uint64
	// More is true if Client.Changes has stopped before the present.
	More bool
	// Resynced is the gap that ChangesOptions.Resync has passed over, or nil.
	Resynced *rpcerr.GapError
	// BranchedAt is the timestamp of a promotion, if the token was a consumer's from before it. See ErrBranched.
	BranchedAt uint64
}

// WatchOptions says where a watch begins. The zero value begins now.
type WatchOptions struct {
	// Token is that of an earlier batch of the same target. If it is too old, the watch fails with *rpcerr.GapError.
	Token []byte
	// InitialState, without a Token, first delivers each key as a put, or each record as an append, as they are now.
	InitialState bool
	KeysOnly     bool // leave out values and bodies
}

// ChangesOptions holds the options for Changes.
type ChangesOptions struct {
	WatchOptions
	Limit    int           // changes per batch; 0: 1,000; at most 10,000
	MaxBytes int           // bytes per batch; 0: 4 MiB, which is also the maximum
	Wait     time.Duration // if there is no change, wait this long for one; at most 30 s
	// Resync returns an empty batch instead of a gap. The batches after its token have each key and record that exists and
	// was written after the old token; see ConsumeOptions.Resync. Watch takes their tokens once Batch.Resolved is not 0.
	Resync bool
}

// Changes returns one batch of changes. Calls that pass on its token return each change exactly once.
func (c *Client) Changes(ctx context.Context, t Target, o ChangesOptions) (Batch, error) {
	if min(o.Limit, o.MaxBytes) < 0 || o.Wait < 0 {
		return Batch{}, rpcerr.Invalid("options", "must not be negative")
	}
	req := &vipkvpb.ChangesRequest{Target: t.message, Token: o.Token, InitialState: o.InitialState, KeysOnly: o.KeysOnly,
		Limit: clampUint32(o.Limit), MaxBytes: clampUint32(o.MaxBytes), WaitMs: clampUint32(ceilMs(o.Wait)), Resync: o.Resync}
	if o.Wait > 0 && len(o.Token) == 0 && !o.InitialState {
		// Fix the start first, or a retry would skip the changes since the first attempt.
		start, err := c.Changes(ctx, t, ChangesOptions{})
		if err != nil {
			return Batch{}, err
		}
		req.Token = start.Token
	}
	var res *vipkvpb.ChangesResponse
	err := c.do(ctx, call{name: "read changes", key: t.routingKey, longPoll: o.Wait,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewWatchClient(conn).Changes(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return Batch{}, err
	}
	b := Batch{Changes: changesOf(res.Changes), Token: res.Token, Resolved: res.Resolved, More: res.More, BranchedAt: res.BranchedAt}
	if res.Resynced != nil {
		b.Resynced = &rpcerr.GapError{Gap: res.Resynced}
	}
	return b, nil
}

func changesOf(list []*vipkvpb.Change) []Change {
	out := make([]Change, len(list))
	for i, c := range list {
		out[i] = Change{Kind: ChangeKind(c.Kind), Version: c.Version, Value: c.Value, Expires: fromMillis(c.ExpiresMs),
			Truncated: c.Truncated, FloorSeq: c.FloorSeq, Keep: time.Duration(c.KeepMs) * time.Millisecond,
			Member: memberOf(c.Member), Removed: c.Removed, Erased: c.Erased}
		if out[i].Kind == ChangePut || out[i].Kind == ChangeDelete {
			out[i].Key = c.Key
		} else {
			out[i].Stream = string(c.Key)
		}
		if a := c.Annotation; a != nil {
			out[i].Annotation, out[i].Deleted = Annotation{Seq: a.Seq, User: a.User, Value: a.Value, Version: c.Version}, a.Deleted
		}
		if c.Record != nil {
			out[i].Record = recordOf(c.Record)
		}
	}
	return out
}

// Watch yields the changes of a target as they are committed. Its first batch is empty, and says that the watch has
// begun. While nothing changes, empty batches bring newer tokens. A caller that is slow loses nothing and delays nobody.
//
// Once it has begun, the watch reconnects by itself for as long as ctx lasts (see Options.OnStall). A watch on several ranges may then repeat
// changes above the last Batch.Resolved. If its tenant is replaced, it ends with *rpcerr.GapError. The iteration ends after
// the first error, which is that of ctx if it ends.
func (c *Client) Watch(ctx context.Context, t Target, o WatchOptions) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		o := o
		var restarts backoff
		for begun := false; ; {
			w, err := c.startWatch(ctx, t, o, nil)
			started := err == nil
			if started {
				err = w.deliver(ctx, func(b queuedBatch) bool {
					begun, o.Token = true, b.Token
					return yield(b.Batch, nil)
				})
			}
			if err == nil {
				return
			}
			if !begun || !c.pauseIfTransient(ctx, err, &restarts, started) {
				yield(Batch{}, cmp.Or(ctx.Err(), err))
				return
			}
		}
	}
}

// isTransient reports whether a long-running reader should try again after err.
func isTransient(err error) bool {
	v := classify(err)
	return (errors.Is(err, context.DeadlineExceeded) || v.retry && !v.likelyToRecur || isReplacing(err)) && !errors.Is(err, errClosed)
}

func isReplacing(err error) bool {
	state, ok := errors.AsType[*rpcerr.TenantStateError](err)
	return ok && state.GetReplacing()
}

// DeleteStream deletes a stream with its records and its name, and returns the commit timestamp. It returns ErrNotFound
// if the stream does not exist. If expectEpoch is not empty and the stream has another epoch, the error is a
// *rpcerr.StreamConflictError. So it is while the stream has members.
//
// An append makes the stream again, with a new epoch. While the history of the deleted stream is kept, the numbers of
// the new one continue after the old ones.
func (c *Client) DeleteStream(ctx context.Context, stream string, expectEpoch []byte) (version uint64, err error) {
	req := &vipkvpb.DeleteStreamRequest{Stream: []byte(stream), ExpectEpoch: c.epoch.of(stream, expectEpoch), RequestId: requestID(RequestID{})}
	err = c.do(ctx, call{name: "delete stream", key: streamRoutingKey(stream), writes: true, request: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			res, err := vipkvpb.NewStreamsClient(conn).DeleteStream(ctx, req, opts...)
			version = res.GetVersion()
			return err
		}})
	if err == nil && version == 0 {
		err = ErrNotFound
	}
	return version, err
}

// SetTenantHistory sets how long a tenant's old versions are kept, for watches and for reads in the past: at most 7
// days, or 0 for as long as the cluster's setting says. A longer history fills up from now on.
func (a *Admin) SetTenantHistory(ctx context.Context, name string, history time.Duration) error {
	req := &vipkvpb.TenantHistory{Name: name, HistoryMs: ceilMs(history)}
	_, err := callAdmin(ctx, a, vipkvpb.AdminClient.SetTenantHistory, req, call{name: "set history", writes: true})
	return err
}

// TenantHistory returns what SetTenantHistory has set.
func (a *Admin) TenantHistory(ctx context.Context, name string) (time.Duration, error) {
	req := &vipkvpb.GetTenantHistoryRequest{Name: name}
	res, err := callAdmin(ctx, a, vipkvpb.AdminClient.GetTenantHistory, req, call{name: "get history"})
	return time.Duration(res.GetHistoryMs()) * time.Millisecond, err
}
