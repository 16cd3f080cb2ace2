package watch

import (
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// span is the names of keys or streams in [lo, hi). An empty hi is no bound.
type span struct{ lo, hi string }

func (s span) contains(name string) bool { return s.lo <= name && s.endsAfter(name) }

func (s span) endsAfter(name string) bool { return s.hi == "" || name < s.hi }

func (s span) covers(o span) bool { return s.lo <= o.lo && (s.hi == "" || o.hi != "" && o.hi <= s.hi) }

// clip returns the intersection of two spans that overlap.
func (s span) clip(o span) span {
	if o.hi != "" && s.endsAfter(o.hi) {
		s.hi = o.hi
	}
	return span{max(s.lo, o.lo), s.hi}
}

// hull returns the smallest span that covers both.
func (s span) hull(o span) span {
	if s.hi == "" || o.hi == "" {
		return span{lo: min(s.lo, o.lo)}
	}
	return span{min(s.lo, o.lo), max(s.hi, o.hi)}
}

// prefix returns the longest prefix that all names of the span have.
func (s span) prefix() string {
	n := 0
	for n < len(s.lo) && n < len(s.hi) && s.lo[n] == s.hi[n] {
		n++
	}
	if n < len(s.lo) && prefixSpan(s.lo[:n+1]).hi == s.hi {
		n++
	}
	return s.lo[:n]
}

// prefixSpan returns the names that begin with a prefix.
func prefixSpan(prefix string) span {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xFF {
			return span{prefix, prefix[:i] + string([]byte{prefix[i] + 1})}
		}
	}
	return span{lo: prefix}
}

// target is what a watch looks at.
type target struct {
	source
	span
}

// source is the kind of a target's names and changes. Its fields are those of internalpb.RoundRequest, but for ordered,
// which is set for an OrderedWatch.
type source struct{ streams, members, cursors, states, annotations, ordered bool }

// nameSpan returns the span of one name.
func nameSpan(name []byte) span { return span{string(name), string(name) + "\x00"} }

func parseTarget(t *vipkvpb.WatchTarget) (out target, err error) {
	ofStreams := source{streams: true, members: t.GetMembers(), cursors: t.GetCursors(), annotations: t.GetAnnotations()}
	switch k := t.GetKind().(type) {
	case *vipkvpb.WatchTarget_Keys:
		out.span = span{string(k.Keys.GetStart()), string(k.Keys.GetEnd())}
		if !out.endsAfter(out.lo) {
			return out, rpcerr.Invalid("target.keys.end", "must be after start")
		}
	case *vipkvpb.WatchTarget_KeyPrefix:
		out.span = prefixSpan(string(k.KeyPrefix))
	case *vipkvpb.WatchTarget_Stream:
		out = target{ofStreams, nameSpan(k.Stream)}
		_, err = mvcc.Parse(mvcc.Request{Message: &vipkvpb.HeadRequest{Stream: k.Stream}})
	case *vipkvpb.WatchTarget_StreamPrefix:
		out = target{ofStreams, prefixSpan(string(k.StreamPrefix))}
	case *vipkvpb.WatchTarget_Inbox:
		return out, rpcerr.Invalid("target.inbox", "only Subscribe watches an inbox; to poll, call Conversations.Inbox with wait_ms")
	default:
		return out, rpcerr.Invalid("target", "must name keys, a stream or a prefix")
	}
	if !out.streams && (t.Members || t.Cursors) {
		return out, rpcerr.Invalid("target", "only streams have members and cursors")
	}
	if t.States {
		return out, rpcerr.Invalid("target.states", "private states reach only the watch of their user's inbox")
	}
	if !out.streams && t.Annotations {
		return out, rpcerr.Invalid("target", "only streams have annotations")
	}
	if n := max(len(out.lo), len(out.hi)-1); err == nil && n > mvcc.MaxKeyBytes {
		err = rpcerr.TooLarge("target", n, mvcc.MaxKeyBytes)
	}
	return out, err
}
