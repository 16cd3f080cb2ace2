package lifecycle

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file converts the cluster's answers to the model's types, and compares the two.

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// refusalOf names an error, which after a lost attempt is the last answer. Other errors than the model's become a
// refusal that no action expects.
func refusalOf(err error) refusal {
	switch {
	case err == nil:
		return accepted
	case is[*rpcerr.ConditionFailedError](err):
		return conditionFailed
	case is[*rpcerr.NotNumberError](err):
		return notNumber
	case is[*rpcerr.StreamConflictError](err):
		return streamConflict
	case is[*rpcerr.BelowFloorError](err):
		return belowFloor
	case is[*rpcerr.BelowSafePointError](err):
		return belowSafePoint
	case is[*rpcerr.GapError](err):
		return gap
	case is[*rpcerr.TenantStateError](err):
		return notActive
	case is[*rpcerr.QuotaFullError](err):
		return quotaFull
	case is[*rpcerr.RequestOutsideWindowError](err):
		return outsideWindow
	case is[*rpcerr.NotMemberError](err):
		return notMember
	case is[*rpcerr.ReadOnlyError](err):
		return readOnly
	case is[*rpcerr.NotSenderError](err):
		return notSender
	case is[*rpcerr.TooLargeError](err):
		return tooLarge
	case errors.Is(err, client.ErrNotFound), status.Code(err) == codes.NotFound:
		return notFound
	}
	return refusal(err.Error())
}

// expect fails unless err is one of the allowed outcomes. It reports whether the call has succeeded.
func (s *sequence) expect(err error, allowed ...refusal) bool {
	if !slices.Contains(allowed, refusalOf(err)) {
		s.failf("the answer is %v; the model allows %q, where the empty text is success", err, allowed)
	}
	if err != nil {
		s.logf("refused: %s", refusalOf(err))
	}
	return err == nil
}

// expectAt judges the error of a read at a timestamp: it succeeds within the tenant's history, fails before the tenant
// began, and may do either in between.
func (s *sequence) expectAt(t *tenant, at uint64, err error) bool {
	switch {
	case at >= t.keptFrom(s.now()):
		return s.expect(err, accepted)
	case at < t.since:
		return s.expect(err, belowSafePoint)
	}
	return s.expect(err, accepted, belowSafePoint)
}

// equal fails unless two values are the same.
func equal[T comparable](s *sequence, what string, got, want T) {
	if got != want {
		s.failf("%s:\n   got  %v\n   want %v", what, got, want)
	}
}

// equalLists fails unless two lists are the same, and shows their first differences.
func equalLists[T comparable](s *sequence, what string, got, want []T) {
	if slices.Equal(got, want) {
		return
	}
	var b strings.Builder
	show := func(label string, list, other []T) {
		only := filter(list, func(e T) bool { return !slices.Contains(other, e) })
		for _, e := range only[:min(len(only), 5)] {
			fmt.Fprintf(&b, "\n   %s %+v", label, e)
		}
	}
	show("got ", got, want)
	if show("want", want, got); b.Len() == 0 {
		fmt.Fprintf(&b, "\n   got  %+v\n   want %+v", got, want)
	}
	s.failf("%s: got %d entries, want %d%s", what, len(got), len(want), &b)
}

func unixMs(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func itemOf(it client.Item) item { return item{string(it.Value), it.Version, unixMs(it.Expires)} }

func headOf(h client.Head) head {
	return head{string(h.Epoch), h.FloorSeq, h.LastSeq, h.LastVersion, h.Keep, h.KeepSet, int(h.Members)}
}

func recordOf(r client.Record) record {
	return record{r.Seq, r.ClientID, string(r.Body), r.State, r.Version, unixMs(r.AppendTime), r.Sender, unixMs(r.OriginalTime),
		marksOf(r.Labels, r.Quiet)}
}

func changeOf(c client.Change) change {
	return change{c.Kind, string(c.Key) + c.Stream, c.Version, string(c.Value), unixMs(c.Expires), recordOf(c.Record),
		c.Truncated, c.FloorSeq, c.Keep}
}

// dump reads all of a tenant as a client does, and returns it with the timestamp of its keys.
func (s *sequence) dump(c *client.Client) (state, uint64) {
	st, at := newState(), s.now()
	for it, err := range c.Scan(s.ctx, client.ScanOptions{Start: []byte(keysStart), End: []byte(keysEnd), At: at}) {
		s.must(err)
		st.keys[string(it.Key)] = itemOf(it)
	}
	for named, err := range c.Streams(s.ctx, "") {
		s.must(err)
		read := stream{head: headOf(named.Head)}
		for r, err := range c.Records(s.ctx, named.Name, client.ReadOptions{}) {
			s.must(err)
			read.records = append(read.records, recordOf(r))
		}
		equal(s, "the number of records of "+named.Name, uint64(len(read.records)), read.last+1-read.floor)
		if read.members = map[string]member{}; strings.HasPrefix(named.Name, conversationsPrefix) {
			for m, err := range c.Members(s.ctx, named.Name, client.MembersOptions{States: true}) {
				s.must(err)
				in := memberOf(m)
				in.own = privateOf(m.State)
				read.members[m.User] = in
			}
			read.annotations = s.readAnnotations(c, named.Name)
		}
		st.streams[named.Name] = read
	}
	return st, at
}

// readAll compares each active tenant with the model.
func (s *sequence) readAll() bool {
	for _, t := range s.inPhase(active) {
		s.compare(t)
	}
	return true
}

// compare compares an active tenant with the model.
func (s *sequence) compare(t *tenant) {
	got, at := s.dump(t.client)
	equalLists(s, fmt.Sprint("the content of ", t), got.lines(at), t.lines(at))
}
