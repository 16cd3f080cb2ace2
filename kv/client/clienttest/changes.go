package clienttest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	kindPut          = vipkvpb.ChangeKind_CHANGE_KIND_PUT
	kindDelete       = vipkvpb.ChangeKind_CHANGE_KIND_DELETE
	kindAppend       = vipkvpb.ChangeKind_CHANGE_KIND_APPEND
	kindReplace      = vipkvpb.ChangeKind_CHANGE_KIND_REPLACE
	kindRedact       = vipkvpb.ChangeKind_CHANGE_KIND_REDACT
	kindTruncate     = vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE
	kindRetain       = vipkvpb.ChangeKind_CHANGE_KIND_RETAIN
	kindDeleteStream = vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM
	kindMember       = vipkvpb.ChangeKind_CHANGE_KIND_MEMBER
	kindCursor       = vipkvpb.ChangeKind_CHANGE_KIND_CURSOR
)

// changeLog has all changes that a tenant has ever made, ordered by version.
type changeLog struct {
	entries []*logEntry
	newest  map[subject]*logEntry
	grown   chan struct{} // closed and replaced when an entry is added
}

type logEntry struct {
	change *vipkvpb.Change // immutable
	stream *stream         // nil for a key
	next   *logEntry       // the next change of the same subject
}

// subject is what a change is about: a key, a record, a member or a cursor.
type subject struct {
	stream    *stream
	key, user string
	seq       uint64
	cursor    bool
}

func newChangeLog() changeLog {
	return changeLog{newest: map[subject]*logEntry{}, grown: make(chan struct{})}
}

func (l *changeLog) add(st *stream, c *vipkvpb.Change) {
	e := &logEntry{change: c, stream: st}
	about := subject{st, string(c.Key), c.Member.GetUser(), c.Record.GetSeq(), c.Kind == kindCursor}
	if previous := l.newest[about]; previous != nil {
		previous.next = e
	}
	l.entries, l.newest[about] = append(l.entries, e), e
	close(l.grown)
	l.grown = make(chan struct{})
}

// position is the content of a watch's token.
type position struct {
	Tenant uint32
	Target []byte // see targetID
	Next   int    // the first entry of the log that has not been looked at
	At     uint64 // all changes up to this timestamp were delivered, unless Loading
	// Loading is true while the initial state is delivered. That is the state at the timestamp At.
	Loading bool
}

func (p position) token() []byte { return encodeToken(p) }

func encodeToken(content any) []byte {
	token, _ := json.Marshal(content) // numbers and bytes cannot fail
	return token
}

// targetID returns what the tokens of a target have in common.
func targetID(target *vipkvpb.WatchTarget) []byte {
	return fmt.Appendf(nil, "%T %q %q %q %q %q", target.Kind, target.GetKeys().GetStart(), target.GetKeys().GetEnd(),
		target.GetKeyPrefix(), target.GetStream(), target.GetStreamPrefix())
}

// startOf returns the position at which a watch begins or continues.
func (t *tenant) startOf(s *store, target *vipkvpb.WatchTarget, token []byte, initialState bool) (p position, err error) {
	switch {
	case target.GetKind() == nil:
		return p, rpcerr.Invalid("target", "must name keys, a stream or a prefix")
	case isInbox(target):
		return p, rpcerr.Invalid("target.inbox", "only Subscribe watches an inbox")
	case len(token) == 0 && initialState:
		return position{Tenant: t.pb.Id, Target: targetID(target), At: s.nextTimestamp(), Loading: true}, nil
	case len(token) == 0:
		return position{Tenant: t.pb.Id, Target: targetID(target), At: s.nextTimestamp(), Next: len(t.changes.entries)}, nil
	case json.Unmarshal(token, &p) != nil || p.Next < 0 || p.Target == nil:
		return p, rpcerr.Invalid("token", "is not a token of a watch, or is damaged")
	case p.Tenant != t.pb.Id || p.Next > len(t.changes.entries):
		return p, rpcerr.Invalid("token", "belongs to another tenant")
	case !bytes.Equal(p.Target, targetID(target)):
		return p, rpcerr.Invalid("token", "belongs to a watch on other keys or streams")
	}
	return p, nil
}

// read returns the next page of changes, and moves p behind it.
func (l *changeLog) read(s *store, p *position, r *vipkvpb.ChangesRequest) *vipkvpb.ChangesResponse {
	res, size := &vipkvpb.ChangesResponse{}, 0
	for ; p.Next < len(l.entries); p.Next++ {
		e := l.entries[p.Next]
		if p.Loading && e.change.Version > p.At {
			p.Loading = false
		}
		c := e.delivered(p, r)
		if c == nil {
			continue
		}
		n := len(res.Changes)
		if size += proto.Size(c); n == int(cmp.Or(r.Limit, 1000)) || n > 0 && size > pageBytes(r.MaxBytes) {
			res.More = true
			break
		}
		res.Changes = append(res.Changes, c)
	}
	switch {
	case !res.More:
		p.At, p.Loading = s.nextTimestamp(), false
	case !p.Loading:
		p.At = l.entries[p.Next].change.Version - 1
	}
	if res.Token = p.token(); !p.Loading {
		res.Resolved = p.At
	}
	return res
}

// delivered returns the entry's change as a watch at p gets it, or nil if it does not.
func (e *logEntry) delivered(p *position, r *vipkvpb.ChangesRequest) *vipkvpb.Change {
	if !e.isIn(r.Target) {
		return nil
	}
	c := e.change
	if p.Loading {
		if c = e.stateAt(p.At); c == nil {
			return nil
		}
	}
	c = proto.CloneOf(c)
	if rec := c.Record; rec != nil {
		now := e.stream.records[rec.Seq-1]
		rec.ClientId, rec.Sender, c.Truncated = now.ClientId, now.Sender, rec.Seq < e.stream.floor
		if p.Loading {
			c.Kind = kindAppend
		}
		if p.Loading && c.Truncated || c.Kind == kindReplace && now.State == redacted {
			return nil
		}
		if now.State == redacted {
			rec.State = redacted
		}
		if rec.State == redacted || c.Truncated || r.KeysOnly {
			rec.Body = nil
		}
	}
	if r.KeysOnly && c.Member != nil {
		c.Member.Data = nil
	}
	if r.KeysOnly {
		c.Value = nil
	}
	return c
}

// stateAt returns what the entry adds to the initial state at a timestamp, or nil. Records stand at the place of their
// appends, so that they are in order.
func (e *logEntry) stateAt(ts uint64) *vipkvpb.Change {
	last := e
	for last.next != nil && last.next.change.Version <= ts {
		last = last.next
	}
	switch c := e.change; {
	case c.Kind == kindAppend:
		return last.change
	case last == e && (c.Kind == kindPut || c.Kind == kindMember && !c.Removed):
		return c
	case last == e && c.Kind == kindCursor && e.stream.members[c.Member.User].readSeq() >= c.Member.ReadSeq:
		return c
	}
	return nil
}

func (e *logEntry) isIn(target *vipkvpb.WatchTarget) bool {
	c := e.change
	if c.Kind == kindMember && !target.Members || c.Kind == kindCursor && !target.Cursors {
		return false
	}
	switch k := target.Kind.(type) {
	case *vipkvpb.WatchTarget_Keys:
		return e.stream == nil && keys.Within(c.Key, k.Keys.GetStart(), k.Keys.GetEnd())
	case *vipkvpb.WatchTarget_KeyPrefix:
		return e.stream == nil && bytes.HasPrefix(c.Key, k.KeyPrefix)
	case *vipkvpb.WatchTarget_Stream:
		return e.stream != nil && bytes.Equal(c.Key, k.Stream)
	}
	return e.stream != nil && bytes.HasPrefix(c.Key, target.GetStreamPrefix())
}
