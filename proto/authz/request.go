package authz

import (
	"bytes"
	"fmt"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// CheckRequest returns a *DeniedError unless the principal's policy permits everything that the decoded request asks
// for (I5). Call it after Check, and before any part of the request is carried out. It costs one comparison for a
// principal without a policy. The parameter method is used only in the error.
func (r Rule) CheckRequest(p Principal, method string, request any) error {
	// Methods that operators may call too, such as the opening of a pipe, touch no data themselves.
	if p.policy == nil || r.roles != RoleTenant && method != vipkvpb.CallLog_ListCalls_FullMethodName {
		return nil
	}
	c := checker{policy: p.policy, user: p.User(), userOnly: p.subjectOnly}
	c.request(request)
	if c.refused == "" {
		return nil
	}
	return &DeniedError{Method: method, Reason: fmt.Sprintf("the role %q may not %s", p.policy.role, c.refused)}
}

// checker compares the accesses of one request with a policy.
type checker struct {
	policy   *Policy
	user     string // see Principal.User
	userOnly bool   // see Principal.OnlyFor
	refused  string // describes the first access that is not permitted
}

// request checks all accesses of a request. The accesses cannot be derived from a command's spans, because those are
// latches: Lock latches its key for reading, and all writes to a stream latch the same key.
func (c *checker) request(request any) {
	switch r := request.(type) {
	case *vipkvpb.BeginRequest, *vipkvpb.LocateRequest: // see Policy.HideBounds for Locate
	case *vipkvpb.GetOwnAccessRequest: // the answer has only what the role itself defines
	case *vipkvpb.GetRequest:
		c.key(read, r.Key)
	case *vipkvpb.ListCallsRequest: // it shows the calls of all users
		c.span(read, "keys and streams", nil, nil)
	case *vipkvpb.VersionsRequest:
		c.key(read, r.Key)
	case *vipkvpb.BatchGetRequest:
		for _, key := range r.Keys {
			c.key(read, key)
		}
	case *vipkvpb.ScanRequest: // a resume token can only narrow the span
		c.span(read, "keys", r.Start, r.End)
	case *vipkvpb.PutRequest:
		c.key(write, r.Key)
		if r.IfAbsent || r.IfVersion != 0 {
			c.key(read, r.Key)
		}
	case *vipkvpb.DeleteRequest:
		c.key(remove, r.Key)
		if r.IfVersion != 0 {
			c.key(read, r.Key)
		}
	case *vipkvpb.DeleteRangeRequest: // the answer counts keys and names one
		c.span(remove, "keys", r.Start, r.End)
		c.span(read, "keys", r.Start, r.End)
	case *vipkvpb.AddRequest:
		c.number(r.Key)
	case *vipkvpb.AddExpiringRequest:
		c.number(r.Key)
	case *vipkvpb.SetMaxRequest:
		c.number(r.Key)
	case *vipkvpb.CommitRequest:
		c.commit(r)
	case *vipkvpb.LockRequest:
		if r.Turn != nil {
			c.turn(r.Turn)
		} else {
			c.lock(r.Key)
		}
		for _, key := range r.Holds {
			c.lock(key)
		}
	case *vipkvpb.ProgressRequest:
		p := c.policy.permitted
		if len(p[write])+len(p[remove])+len(p[appendTo]) == 0 {
			c.refuse("ask for the progress of a commit, because it may commit nothing")
		}
	case *vipkvpb.LocksRequest, *vipkvpb.BarriersRequest, *vipkvpb.GetOwnQuotaRequest, *vipkvpb.ListOwnUsageRequest,
		*vipkvpb.GetOwnReportRequest:
		c.span(read, "keys and streams", nil, nil)
	case *vipkvpb.SetBarrierRequest, *vipkvpb.ReleaseBarrierRequest: // a barrier affects all keys
		c.span(read, "keys", nil, nil)
		c.span(write, "keys", nil, nil)
	default:
		c.streamRequest(request)
	}
}

func (c *checker) streamRequest(request any) {
	switch r := request.(type) {
	case *vipkvpb.AppendRequest:
		c.appends(r)
	case *vipkvpb.BatchAppendRequest:
		c.appends(r.Appends...)
	case *vipkvpb.ReadRequest:
		c.stream(read, r.Stream)
	case *vipkvpb.AppendRememberedRequest:
		c.appends(r.Append)
	case *vipkvpb.SeekRequest:
		c.stream(read, r.Stream)
	case *vipkvpb.BatchLastRequest:
		for _, name := range r.Streams {
			c.stream(read, name)
		}
	case *vipkvpb.HeadRequest:
		c.stream(read, r.Stream)
	case *vipkvpb.BatchHeadRequest:
		for _, name := range r.Streams {
			c.stream(read, name)
		}
	case *vipkvpb.ListRequest:
		start, end := listSpan(r)
		c.span(read, "streams", start, end)
	case *vipkvpb.ReplaceRequest: // it always has a condition
		c.stream(amend, r.Stream)
		c.stream(read, r.Stream)
	case *vipkvpb.RedactRequest:
		c.streamInEpoch(amend, r.Stream, r.ExpectEpoch)
	case *vipkvpb.TruncateRequest:
		c.streamInEpoch(remove, r.Stream, r.ExpectEpoch)
	case *vipkvpb.RetainRequest:
		c.stream(remove, r.Stream)
	case *vipkvpb.DeleteStreamRequest:
		c.streamInEpoch(remove, r.Stream, r.ExpectEpoch)
	case *vipkvpb.ChangesRequest:
		c.watch(r.Target)
	case *vipkvpb.WatchStart:
		c.watch(r.Target)
	case *vipkvpb.RegisterConsumerRequest: // what the consumer needs anyway
		c.watch(r.Target)
		c.key(read, r.Cursor)
		c.key(write, r.Cursor)
	case *vipkvpb.ListConsumersRequest: // see Policy.HideConsumers
	case *vipkvpb.SubscribeRequest: // each WatchStart is checked apart, so that a refusal ends no other watch
	default:
		c.conversationRequest(request)
	}
}

// streamInEpoch checks an action on a stream that may expect an epoch. A conflict would reveal the stream's head.
func (c *checker) streamInEpoch(a vipkvpb.Action, name, epoch []byte) {
	if c.stream(a, name); len(epoch) > 0 {
		c.stream(read, name)
	}
}

// listSpan returns the names that a List may return. An empty end means no upper bound.
func listSpan(r *vipkvpb.ListRequest) (start, end []byte) {
	start, end = r.Prefix, prefixEnd(r.Prefix)
	if bytes.Compare(r.Start, start) > 0 {
		start = r.Start
	}
	if len(r.After) > 0 && bytes.Compare(r.After, start) >= 0 {
		start = append(bytes.Clone(r.After), 0)
	}
	if len(r.End) > 0 && (len(end) == 0 || bytes.Compare(r.End, end) < 0) {
		end = r.End
	}
	return start, end
}

// watch checks a target. A token can only narrow it. A watch reveals data, so what a role may not read it may not watch.
func (c *checker) watch(t *vipkvpb.WatchTarget) {
	if k, ok := t.GetKind().(*vipkvpb.WatchTarget_Inbox); ok {
		c.watchInbox(k.Inbox)
		return
	}
	for _, a := range []vipkvpb.Action{watch, read} {
		switch k := t.GetKind().(type) {
		case *vipkvpb.WatchTarget_Stream:
			c.stream(a, k.Stream)
		case *vipkvpb.WatchTarget_StreamPrefix:
			c.span(a, "streams", k.StreamPrefix, prefixEnd(k.StreamPrefix))
		case *vipkvpb.WatchTarget_KeyPrefix:
			c.span(a, "keys", k.KeyPrefix, prefixEnd(k.KeyPrefix))
		default:
			c.span(a, "keys", t.GetKeys().GetStart(), t.GetKeys().GetEnd())
		}
	}
}

func (c *checker) commit(r *vipkvpb.CommitRequest) {
	for _, m := range r.Mutations {
		if m.GetNumber() != nil {
			c.number(m.Key)
		}
		if m.GetDelete() {
			c.key(remove, m.Key)
		} else {
			c.key(write, m.GetKey())
		}
	}
	c.appends(r.Appends...)
	// A commit may lock its conversations, which holds back the others in their ranges. So the action member does not stand in.
	for _, send := range r.Sends {
		c.actFor(send.GetUser())
		c.stream(appendTo, send.GetStream())
		if o := send.GetOptions(); o != nil && (o.ExpectLastSeq != nil || len(o.ExpectEpoch) > 0) {
			c.stream(read, send.Stream)
		}
	}
	for _, change := range r.MemberChanges {
		c.conversationRequest(change)
	}
	for _, condition := range r.MemberConditions {
		c.stream(read, condition.GetStream())
	}
	for _, condition := range r.Conditions {
		c.key(read, condition.GetKey())
	}
	for _, u := range r.Unchanged {
		c.span(read, "keys", u.GetStart(), u.GetEnd())
	}
}

func (c *checker) appends(requests ...*vipkvpb.AppendRequest) {
	for _, r := range requests {
		c.stream(appendTo, r.GetStream())
		if r != nil && (r.ExpectLastSeq != nil || len(r.ExpectEpoch) > 0) {
			c.stream(read, r.Stream)
		}
	}
}

// number checks an Add or SetMax, whose answer or failure reveals the value.
func (c *checker) number(key []byte) {
	c.key(write, key)
	c.key(read, key)
}

// lock checks an advisory lock. It delays the key's writers, so only they may take it.
func (c *checker) lock(key []byte) {
	if !c.policy.mayLock(key) {
		c.refuse("lock the key %s, because it may neither write nor delete it", quote(key))
	}
}

func (p *Policy) mayLock(key []byte) bool {
	return p.permitted[write].contains(key) || p.permitted[remove].contains(key)
}

func (c *checker) key(a vipkvpb.Action, key []byte) {
	if c.refused == "" && !c.policy.permitted[a].contains(key) {
		c.refuse("%s the key %s", ActionName(a), quote(key))
	}
}

func (c *checker) stream(a vipkvpb.Action, name []byte) {
	if c.refused != "" || c.policy.permitted[a].contains(name) {
		return
	}
	verb := ActionName(a)
	switch a {
	case appendTo:
		verb += " to"
	case remove:
		verb += " records of"
	}
	c.refuse("%s the stream %s", verb, quote(name))
}

// span checks all names in [start, end). The parameter kind says what they name.
func (c *checker) span(a vipkvpb.Action, kind string, start, end []byte) {
	switch {
	case c.refused != "" || c.policy.permitted[a].covers(start, end):
	case len(start)+len(end) == 0:
		c.refuse("%s all %s", ActionName(a), kind)
	case len(end) == 0:
		c.refuse("%s all %s from %s on", ActionName(a), kind, quote(start))
	default:
		c.refuse("%s all %s from %s to %s", ActionName(a), kind, quote(start), quote(end))
	}
}

func (c *checker) refuse(format string, args ...any) {
	if c.refused == "" {
		c.refused = fmt.Sprintf(format, args...)
	}
}

// quote formats a name for an error, and shortens a long one.
func quote(name []byte) string {
	const shownMax = 64
	if len(name) > shownMax {
		return fmt.Sprintf("%q...", name[:shownMax])
	}
	return fmt.Sprintf("%q", name)
}
