package lifecycle

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const watchesMax = 6

// target is what a watch looks at: the keys or the streams with a prefix.
type target string

func (s *sequence) drawTarget() target {
	return target(pick(s, keysStart, keysStart+"0", streamsPrefix, streamsPrefix, s.drawStream()))
}

func (g target) client() client.Target {
	switch {
	case strings.HasPrefix(string(g), keysStart):
		return client.KeyPrefix([]byte(g))
	case g == streamsPrefix:
		return client.StreamPrefix(string(g))
	}
	return client.Stream(string(g))
}

// watch is a token that a program keeps between steps.
type watch struct {
	tenant *tenant
	client *client.Client // the program's credential, which follows a replacement
	target target
	token  []byte
	seen   int    // the number of the tenant's changes before the token
	at     uint64 // the token is no older than this
}

// lane names the changes that must arrive in order.
func (c change) lane() string {
	switch c.kind {
	case client.ChangeReplace, client.ChangeRedact:
		return fmt.Sprintf("the edits of %s record %d", c.name, c.record.seq)
	case client.ChangeTruncate, client.ChangeRetain:
		return "the floor and retention of " + c.name
	}
	return c.name
}

// judgeChanges compares what a watch of a target has delivered with the changes of the whole tenant.
func (s *sequence) judgeChanges(t *tenant, g target, delivered []client.Change, changes []change) {
	got, want := map[string][]change{}, map[string][]change{}
	for _, c := range changes {
		if strings.HasPrefix(c.name, string(g)) {
			want[c.lane()] = append(want[c.lane()], c)
		}
	}
	for _, d := range delivered {
		c := changeOf(d)
		lane, modelled := c.lane(), func(e event) bool { return e.kind == c.kind && e.name == c.name && e.version == c.version }
		if c.kind == client.ChangeRedact && c.truncated && !slices.ContainsFunc(t.changes, modelled) {
			continue // the redaction of a truncated record is delivered only if that was still stored
		}
		if i := len(got[lane]); i < len(want[lane]) && want[lane][i].version == 0 {
			c.version = 0
		}
		got[lane] = append(got[lane], c)
	}
	for _, lane := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
		equalLists(s, fmt.Sprintf("the changes of %v to %s", t, lane), got[lane], want[lane])
	}
}

// poll reads a watch up to the present, in pages.
func (s *sequence) poll(w *watch, initial bool) (changes []client.Change, err error) {
	o := client.ChangesOptions{Limit: pick(s, 0, 3, 50), WatchOptions: client.WatchOptions{Token: w.token, InitialState: initial}}
	for now := s.now(); ; {
		b, err := w.client.Changes(s.ctx, w.target.client(), o)
		if err != nil {
			return nil, err
		}
		if changes, o.Token = append(changes, b.Changes...), b.Token; b.Resolved >= now {
			w.token, w.at, w.seen = b.Token, now, len(w.tenant.changes)
			return changes, nil
		}
		if !b.More {
			time.Sleep(100 * time.Millisecond)
		}
		if s.now() > minus(now, -patience) {
			s.failf("the watch is still resolved at %d, before %d", b.Resolved, now)
		}
	}
}

func (s *sequence) startWatch() bool {
	s.watch(s.drawActive(), s.drawTarget(), s.oneIn(2))
	return true
}

// watchAll starts watches of a tenant's keys and of its streams.
func (s *sequence) watchAll(t *tenant) {
	s.watch(t, keysStart, false)
	s.watch(t, streamsPrefix, false)
}

// watch starts a watch. If there are too many, it ends the oldest.
func (s *sequence) watch(t *tenant, g target, initial bool) {
	w := &watch{tenant: t, client: t.client, target: g}
	s.logf("%v %s, initial state %t", t, w.target, initial)
	s.outwaitExpiry(t)
	changes, err := s.poll(w, initial)
	s.must(err)
	var want []change
	if initial {
		want = t.initialState(w.at)
	}
	s.judgeChanges(t, w.target, changes, want)
	s.watches = append(s.watches[max(len(s.watches)+1-watchesMax, 0):], w)
}

// continueWatches reads each watch from its token. It gets each change once, or Gap if the token is older than the
// history or belongs to a tenant that has been replaced.
func (s *sequence) continueWatches() (delivered bool) {
	s.watches = slices.DeleteFunc(s.watches, func(w *watch) (ended bool) {
		serving := pick(s, filter(s.inPhase(active), func(t *tenant) bool { return t.client == w.client })...)
		if serving == nil || s.oneIn(8) {
			return false
		}
		s.logf("%v %s from %d, served by %v", w.tenant, w.target, w.at, serving)
		from, at := w.seen, w.at
		changes, err := s.poll(w, false)
		allowed := []refusal{accepted}
		if serving != w.tenant {
			allowed = []refusal{gap}
		} else if at < w.tenant.keptFrom(s.now()) {
			allowed = append(allowed, gap)
		}
		if !s.expect(err, allowed...) {
			return true
		}
		s.judgeChanges(w.tenant, w.target, changes, w.tenant.delivered(from))
		delivered = delivered || len(changes) > 0
		return false
	})
	return delivered
}

// follow subscribes to a target while a writer is at work.
func (s *sequence) follow() bool {
	t, g := s.drawActive(), s.drawTarget()
	s.logf("%v %s", t, g)
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	next, stop := iter.Pull2(t.client.Watch(ctx, g.client(), client.WatchOptions{}))
	defer stop()
	_, err, _ := next() // the watch has begun
	s.must(err)
	from := len(t.changes)
	s.whileWriting(t, 50*time.Millisecond, func() { time.Sleep(200 * time.Millisecond) })
	var changes []client.Change
	for b, until := (client.Batch{}), t.past[len(t.past)-1].from; b.Resolved < until; {
		b, err, _ = next()
		s.must(err)
		for _, c := range b.Changes { // a watch that reconnects may repeat changes
			if !slices.ContainsFunc(changes, func(earlier client.Change) bool { return changeOf(earlier) == changeOf(c) }) {
				changes = append(changes, c)
			}
		}
	}
	s.judgeChanges(t, g, changes, t.delivered(from))
	return len(changes) > 0
}
