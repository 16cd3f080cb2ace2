package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
)

const (
	// crowdScript names the script of this file. It brings its own faults, so a run has it only by its focus.
	crowdScript = "crowd"
	crowdRoom   = "crowd"
	crowdUsers  = 150
)

// crowd is a script that adds and removes many users at once, and crashes stores in the middle of these transactions. The
// users' lists lie in several ranges. The users must always be members all together or not at all, and their inboxes must
// agree. Two changes never succeed on the condition of one version.
type crowd struct {
	*script
	faults   *injection
	users    []string
	replaced map[uint64]bool // the versions of the members on whose condition a change has succeeded
}

// newCrowd returns nil unless the run has this script.
func newCrowd(s *script) *crowd {
	if s.c.o.Upper.Script != crowdScript {
		return nil
	}
	s.c.crasher = newCrasher(s.c, crowdScript, "crashes inside a change of members")
	w := &crowd{script: s, faults: s.c.crasher.faults, replaced: map[uint64]bool{}}
	n := crowdUsers
	if slices.Contains(s.c.o.Quirks, "small-batches") { // each key then takes a round of its own
		n = 4
	}
	for i := range n {
		w.users = append(w.users, fmt.Sprintf("%s%03d", crowdRoom, i))
	}
	return w
}

// read returns the version of the members, or 0 if there are none, and the number of the last change.
func (w *crowd) read(ctx context.Context) (version, last uint64, err error) {
	page, err := w.MembersPage(ctx, crowdRoom, client.MembersOptions{Limit: crowdUsers})
	if err != nil {
		return 0, 0, err
	}
	// Each change has a record, and its condition lets it only follow one of the other kind.
	w.expect(len(page.Members) == int(page.Head.LastSeq%2)*len(w.users), "%d members after %d changes", len(page.Members), page.Head.LastSeq)
	for _, m := range page.Members {
		version = page.Head.LastVersion
		w.expect(m.Version == version, "%s is from %d, and the last change from %d", m.User, m.Version, version)
	}
	return version, page.Head.LastSeq, nil
}

// toggle adds all users if they are no members, and otherwise removes them. Then it checks a few inboxes.
func (w *crowd) toggle(ctx context.Context, n int64) error {
	if !w.c.stopped {
		w.c.splitAtOneOf(keys.Plain(feedTenant, nil), keys.Index(feedTenant, []byte{byte(keys.Left)}),
			keys.Index(feedTenant, keys.Joined.Entry(w.users[len(w.users)/2], nil)))
		defer func() { _ = w.proc.Sleep(ctx, time.Second/4) }()
	}
	version, _, err := w.read(ctx)
	if err != nil {
		return err
	}
	change := client.MemberChanges{Record: &client.Record{}}
	for _, user := range w.users {
		if version == 0 {
			change.Set = append(change.Set, client.Member{User: user})
		} else {
			change.Remove = append(change.Remove, user)
		}
	}
	change.Record.ClientID = fmt.Sprint(n)
	_, err = w.SetMembersIf(ctx, crowdRoom, change, client.MemberCondition{User: w.users[0], Version: version})
	if outcome, _ := workload.Outcome(err); outcome == history.Fail {
		page, _ := w.Read(ctx, crowdRoom, client.ReadOptions{Reverse: true, Limit: 10})
		stored := slices.ContainsFunc(page.Records, func(r client.Record) bool { return r.ClientID == change.Record.ClientID })
		w.expect(!stored, "change %d was carried out, but refused with %v", n, err)
	}
	if err != nil {
		return err
	}
	w.expect(version == 0 || !w.replaced[version], "two changes have replaced the version %d", version)
	w.replaced[version] = true
	return w.checkInboxes(ctx, []string{w.users[0], oneOf(w.faults.r, w.users...)})
}

// checkInboxes compares inboxes with the members, unless those change meanwhile.
func (w *crowd) checkInboxes(ctx context.Context, users []string) error {
	_, before, err := w.read(ctx)
	total := 0
	for i := 0; i < len(users) && err == nil; i++ {
		var page client.InboxPage
		page, err = w.InboxPage(ctx, users[i], client.InboxOptions{})
		total += len(page.Conversations)
	}
	_, after, afterErr := w.read(ctx)
	if err = errors.Join(err, afterErr); err == nil && before == after {
		w.expect(total == int(after%2)*len(users), "after %d changes, %d of %d inboxes have the conversation", after, total, len(users))
	}
	return err
}

// finish makes a last change in a cluster at rest. w may be nil.
func (w *crowd) finish() {
	if w == nil {
		return
	}
	w.atRest("changed the members", func(ctx context.Context) error {
		w.rounds++
		return w.toggle(ctx, w.rounds)
	})
}
