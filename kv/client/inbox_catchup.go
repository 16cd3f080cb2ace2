package client

import (
	"cmp"
	"context"
	"errors"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	// A sync reads the first pages of up to readAheadWindow further conversations, while the syncs of a client and its copies
	// have fewer than readAheadMax such calls in progress. So many syncs at a time make few more calls than one for each.
	readAheadWindow = 32
	readAheadMax    = 64
	// behindPageMin is the least limit of a page with SyncOptions.MaxBehind.
	behindPageMin = 100
)

// catchUp reads what a device lacks of one conversation. It does not touch the SyncState, so it can run ahead of its turn.
type catchUp struct {
	user   string
	o      SyncOptions
	stream string
	from   SyncPosition
	next   *HistoryOptions // nil after the last page
	reset  bool            // for the next update

	lastSeq uint64 // the records up to it have been yielded before, unless they were edited since
	missed  uint64 // the other records in the pages so far
	bounded bool   // SyncOptions.MaxBehind has yet to be checked

	// ahead is nil unless the first page is read ahead. It is closed when first and err are set.
	ahead chan struct{}
	first Update
	err   error
}

func (s *syncer) newCatchUp(v Conversation) *catchUp {
	r := &catchUp{user: s.user, o: s.o, stream: v.Stream, from: s.state.Conversations[v.Stream], bounded: s.o.MaxBehind > 0}
	if r.next = (&HistoryOptions{Limit: syncPageLimit, ChangedAfter: r.from.ChangedAfter, Annotations: s.o.Annotations}); r.bounded {
		r.next.Limit = max(behindPageMin, min(s.o.MaxBehind, syncPageLimit-1)+1)
	}
	if d := s.delivered[v.Stream]; d != nil {
		r.lastSeq = d.LastSeq
	}
	if !r.from.matches(v.Head, v.Member) || r.from.Annotations != s.o.Annotations {
		r.restart(v.Head, v.Member)
	}
	return r
}

// restart makes the next update begin the conversation anew.
func (r *catchUp) restart(h Head, m Member) {
	r.from, r.reset, r.bounded = positionOf(h, m, 0, r.o.Annotations), true, false
	r.next = &HistoryOptions{Limit: syncPageLimit, Annotations: r.o.Annotations}
	if recent := cmp.Or(r.o.Recent, r.o.MaxBehind); recent > 0 {
		r.next.After = h.LastSeq - min(h.LastSeq, uint64(recent))
	}
}

// read returns the next update, without its position.
func (r *catchUp) read(ctx context.Context, c *Client) (Update, error) {
	for {
		r.next.Badge, r.next.Replies = r.o.Badges, r.o.Replies
		page, err := c.HistoryPage(ctx, r.stream, r.user, *r.next)
		if _, removed := errors.AsType[*rpcerr.NotMemberError](err); removed {
			return Update{Conversation: Conversation{Left: true}}, nil
		} else if err != nil {
			return Update{}, err
		}
		// The user may have left and joined again since the inbox was read.
		if !r.from.matches(page.Head, page.Member) || r.bounded && r.behind(page) > uint64(r.o.MaxBehind) {
			r.restart(page.Head, page.Member)
		} else if r.from, r.next = r.from.hiding(page.Member), page.Next; len(page.Records)+len(page.Threads) > 0 || r.next == nil {
			v := Conversation{Stream: r.stream, Head: page.Head, Member: page.Member, Unread: page.Member.Unread(page.Head),
				Annotation: page.Annotation, Badge: page.Badge}
			u := Update{Conversation: v, Reset: r.reset, Records: page.Records, Threads: page.Threads}
			if r.o.Annotations {
				u.detachAnnotations(r.from.ChangedAfter)
			}
			r.reset = false
			return u, nil
		}
	}
}

// behind counts a page, and returns how many records the device has missed at least.
func (r *catchUp) behind(page HistoryPage) uint64 {
	var later uint64
	for _, record := range page.Records {
		if record.onlyAnnotated(r.from.ChangedAfter) {
			r.missed++
			continue
		}
		if record.Seq > r.lastSeq || record.State != RecordAppended {
			r.missed++
		}
		if later > 0 || record.State == RecordAppended { // all records after a new one are new
			later = page.Head.LastSeq - min(page.Head.LastSeq, max(record.Seq, r.lastSeq))
		}
	}
	return r.missed + later
}

// readAhead starts a goroutine that reads the first page, if the client has room for the call.
func (r *catchUp) readAhead(ctx context.Context, c *Client) (started bool) {
	if c.pool.readsAhead.Add(1) > readAheadMax {
		c.pool.readsAhead.Add(-1)
		return false
	}
	direct := *c
	direct.follows, direct.endFollowStart, r.ahead = false, nil, make(chan struct{})
	c.opts.World.Wait.Go(func() {
		defer close(r.ahead)
		defer direct.pool.readsAhead.Add(-1)
		r.first, r.err = r.read(ctx, &direct)
	})
	return true
}

// take is read, but returns the page of readAhead first.
func (r *catchUp) take(ctx context.Context, c *Client) (Update, error) {
	if r.ahead == nil {
		return r.read(ctx, c)
	}
	_ = c.opts.World.Wait.Await(context.WithoutCancel(ctx), r.ahead) // the read ends with ctx
	u := r.first
	r.ahead, r.first = nil, Update{}
	return u, r.err
}
