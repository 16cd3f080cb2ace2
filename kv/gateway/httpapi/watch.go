package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// watchWait is the time after which an idle watch gets a new token. That also keeps proxies from closing it.
	watchWait = 10 * time.Second
	// eventBytesMax bounds the changes of an event, unless it has only one.
	eventBytesMax = 256 << 10
	// A watch pauses for at least watchPause after a transient error. It ends after watchPatience of such errors, so
	// that its client can try another node.
	watchPause    = 200 * time.Millisecond
	watchPatience = 30 * time.Second

	eventStreamType = "text/event-stream"
)

func watchPaths() []path {
	r := newRoute(vipkvpb.Watch_Changes_FullMethodName, decodeWatch, encodeEvent)
	r.watches = true
	return []path{{"/v1/watch", map[string]route{http.MethodGet: r}}}
}

// watch sends server-sent events until the client leaves, the server stops, or a call fails for good. It calls
// Watch.Changes and not Watch.Subscribe, because only the tokens of Changes resume without repeating a change.
func (s *Server) watch(x *exchange) {
	ctx, cancel := context.WithCancel(x.r.Context())
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	if x.r.URL.Query().Has("inbox") {
		s.watchInbox(ctx, x)
		return
	}
	if err := s.call(ctx, x); err != nil {
		x.refuseWatch(err)
		return
	}
	x.beginEvents()
	for flusher := http.NewResponseController(x.w); x.writeBody() == nil && flusher.Flush() == nil; {
		if err := s.nextEvent(ctx, x); err != nil {
			if ctx.Err() == nil {
				_, _ = x.w.Write(x.failureEvent(err)) // the watch ends either way
			}
			return
		}
	}
}

// beginEvents sets the headers of a watch that has begun.
func (x *exchange) beginEvents() {
	x.w.Header().Set("Content-Type", eventStreamType)
	x.w.Header().Set("X-Accel-Buffering", "no") // or nginx holds the events back
	x.begun = true
}

// refuseWatch answers a watch whose first call has failed. An EventSource gives up for good at any status but 200. So
// if one reconnects and the error is transient, it gets the error as an event, and the pause before its next attempt.
func (x *exchange) refuseWatch(err error) {
	o := newOptions(x.r)
	_, id := o.lastEventID()
	reconnects := id != "" && !strings.ContainsAny(id, "\r\n") && strings.Contains(x.r.Header.Get("Accept"), eventStreamType)
	decoded := rpcerr.Decode(err)
	transient := mayPass(decoded) || rpcerr.HTTPStatus(err) == http.StatusTooManyRequests
	if !reconnects || !transient {
		x.fail(err)
		return
	}
	pause := min(max(rpcerr.PauseOf(decoded), time.Second), watchWait)
	// The id is repeated, because by the standard an event on a new connection replaces the client's id, also by none.
	x.contentType, x.body = eventStreamType, fmt.Appendf(nil, "retry: %d\nid: %s\n%s", pause.Milliseconds(), id, x.failureEvent(err))
	x.send()
}

// mayPass reports whether a watch should try again after a decoded error. It waits for the replacement of its tenant,
// and then gets a gap.
func mayPass(err error) bool {
	state, suspended := errors.AsType[*rpcerr.TenantStateError](err)
	return rpcerr.RetryOf(err) != rpcerr.Final || suspended && state.GetReplacing()
}

// failureEvent returns the last event of a connection. Its name is not "error", because EventSource has an event of its
// own with that name.
func (x *exchange) failureEvent(err error) []byte {
	return fmt.Appendf(nil, "event: failure\ndata: %s\n", x.withCallID(encodeError(err)))
}

// nextEvent calls Watch.Changes, and tries again after transient errors.
func (s *Server) nextEvent(ctx context.Context, x *exchange) error {
	for began, token := time.Now(), x.token; ; x.token = token { // a refused answer has advanced x.token
		err := rpcerr.Decode(s.call(ctx, x))
		if err == nil || !mayPass(err) || time.Since(began) > watchPatience {
			return err
		}
		if err := (wait.Real{}).Sleep(ctx, min(max(rpcerr.PauseOf(err), watchPause), watchWait)); err != nil {
			return err
		}
	}
}

func decodeWatch(x *exchange, r *vipkvpb.ChangesRequest) error {
	o, targets := &x.options, 0
	r.Target = &vipkvpb.WatchTarget{}
	if key, ok := o.text("key"); ok {
		targets++
		if key == "" {
			o.refuse("key", "must not be empty; prefix= watches all keys")
		}
		r.Target.Kind = &vipkvpb.WatchTarget_Keys{Keys: &vipkvpb.KeySpan{Start: []byte(key), End: []byte(key + "\x00")}}
	}
	if prefix, ok := o.text("prefix"); ok {
		targets++
		r.Target.Kind = &vipkvpb.WatchTarget_KeyPrefix{KeyPrefix: []byte(prefix)}
	}
	if name, ok := o.text("stream"); ok {
		targets++
		r.Target.Kind = &vipkvpb.WatchTarget_Stream{Stream: []byte(name)}
	}
	if prefix, ok := o.text("streamPrefix"); ok {
		targets++
		r.Target.Kind = &vipkvpb.WatchTarget_StreamPrefix{StreamPrefix: []byte(prefix)}
	}
	if targets != 1 {
		o.refuse("query", "needs exactly one of key, prefix, stream, streamPrefix and inbox")
	}
	r.Target.Members, r.Target.Cursors, r.Target.Annotations = o.flag("members"), o.flag("cursors"), o.flag("annotations")
	r.InitialState, r.KeysOnly, r.Token, r.MaxBytes = o.flag("initialState"), o.flag("keysOnly"), o.token("token"), eventBytesMax
	if name, id := o.lastEventID(); id != "" { // a client that reconnects repeats its first URL
		r.Token = o.decodeToken(name, id)
	}
	if x.begun {
		r.Token, r.WaitMs = x.token, uint32(watchWait.Milliseconds())
	}
	return nil
}

// change is a vipkvpb.Change; see item for its bytes.
type change struct {
	Kind string `json:"kind"`
	item
	Stream       *string `json:"stream,omitempty"`
	StreamBase64 []byte  `json:"streamBase64,omitempty"`
	Record       *record `json:"record,omitempty"`
	Truncated    bool    `json:"truncated,omitempty"`
	FloorSeq     uint64  `json:"floorSeq,string,omitempty"`
	KeepMs       int64   `json:"keepMs,string,omitempty"`
	Member       *member `json:"member,omitempty"`
	Removed      bool    `json:"removed,omitempty"`
	Erased       bool    `json:"erased,omitempty"`

	Annotation *annotation `json:"annotation,omitempty"`
}

func changeOf(in *vipkvpb.Change, keysOnly bool) change {
	out := change{Kind: strings.ToLower(strings.TrimPrefix(in.Kind.String(), "CHANGE_KIND_")),
		item: item{Version: in.Version, ExpiresMs: in.ExpiresMs}, Truncated: in.Truncated, FloorSeq: in.FloorSeq, KeepMs: in.KeepMs,
		Member: memberOf(in.Member, in.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR), Removed: in.Removed, Erased: in.Erased,
		Annotation: annotationOfChange(in)}
	isPut := in.Kind == vipkvpb.ChangeKind_CHANGE_KIND_PUT
	if isPut || in.Kind == vipkvpb.ChangeKind_CHANGE_KIND_DELETE {
		out.Key, out.KeyBase64 = textOrBytes(in.Key)
	} else {
		out.Stream, out.StreamBase64 = textOrBytes(in.Key)
	}
	if isPut && !keysOnly {
		out.Value, out.ValueBase64 = textOrBytes(in.Value)
	}
	if in.Record != nil {
		out.Record = recordOf(in.Record, !keysOnly && !in.Truncated)
	}
	return out
}

// encodeEvent makes one event of all changes of an answer, because only the whole answer has a token. An answer without
// changes becomes an event named progress, which EventSource does not pass to onmessage. It has data, because some
// clients ignore the id of an event without data.
func encodeEvent(x *exchange, r *vipkvpb.ChangesResponse) ([]byte, error) {
	x.token = r.Token
	name := ""
	if len(r.Changes) == 0 {
		name = "event: progress\n"
	}
	changes, keysOnly := make([]change, len(r.Changes)), x.options.flag("keysOnly")
	for i, in := range r.Changes {
		changes[i] = changeOf(in, keysOnly)
	}
	line, err := marshalLine(struct {
		Changes  []change `json:"changes"`
		Resolved uint64   `json:"resolved,string"`
	}{changes, r.Resolved})
	// The id comes last, so that a client which notes it at once has the data.
	return fmt.Appendf(nil, "%sdata: %sid: %s\n\n", name, line, encodeToken(r.Token)), err
}
