package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
)

const (
	// giftsScript names the script of this file, and is a part of all its keys and streams. It brings its own faults, so a run has
	// it only by its focus.
	giftsScript = "gifts"
	giftsLog    = "gifts/log" // has a record for each ban and each lifted one
)

func giftRooms() []string { return []string{"gifts/a", "gifts/z"} }
func giftUsers() []string { return []string{"gifts-ada", "gifts-bob", "gifts-cy"} }

// The keys of the script lie in three ranges (workload.SplitKeys).
func banKey(user string) []byte          { return []byte("a/gifts/ban/" + user) }
func paidKey(user string) []byte         { return []byte("m/gifts/paid/" + user) }
func rosterKey(room, user string) []byte { return []byte("z/" + room + "/" + user) }

var errBanned = errors.New("the user is banned")

// gifts is a script whose transactions check a ban, pay and send. Others ban users, or change members together with a key.
// Stores crash in the middle of all these. Each transaction leaves a record, so the streams tell what has happened, also where an
// outcome is unknown. At the end, audit replays them.
type gifts struct {
	*script
	crasher *crasher
	sent    map[string]uint64 // by room and client id: the number of an acknowledged message, or 0 for a refused one
}

// newGifts returns nil unless the run has this script.
func newGifts(s *script) *gifts {
	if s.c.o.Upper.Script != giftsScript {
		return nil
	}
	s.c.crasher = newCrasher(s.c, giftsScript, "crashes inside a transaction with conversations")
	return &gifts{script: s, crasher: s.c.crasher, sent: map[string]uint64{}}
}

// give sends to one room or to both, unless the user is banned. The body of a message says whether it was paid for, and whether it
// keeps the cursor.
func (w *gifts) give(ctx context.Context, n int64) error {
	r, rooms := w.crasher.faults.r, giftRooms()
	user, paid, to := oneOf(r, giftUsers()...), r.IntN(4) != 0, oneOf(r, rooms[:1], rooms[:1], rooms[1:], rooms)
	o := client.SendOptions{KeepCursor: r.IntN(2) == 0, Remember: oneOf(r, 0, time.Hour)}
	message := client.Record{ClientID: fmt.Sprint(n), Body: fmt.Appendf(nil, "paid=%t keep=%t", paid, o.KeepCursor)}
	written, err := w.Txn(ctx, func(tx *client.Tx) error {
		if _, err := tx.Get(ctx, banKey(user)); !errors.Is(err, client.ErrNotFound) {
			return cmp.Or(err, errBanned)
		}
		for _, room := range to {
			if tx.Send(room, user, message, o); paid {
				tx.Add(paidKey(user), 1)
			}
		}
		return nil
	})
	outcome, _ := workload.Outcome(err)
	for i, room := range to {
		if err == nil {
			w.c.count("sends in transactions")
			w.sent[room+" "+message.ClientID] = written.Sent[i].Seq
		} else if outcome == history.Fail {
			w.sent[room+" "+message.ClientID] = 0
		}
	}
	return err
}

// ban bans a user, and lifts the ban again.
func (w *gifts) ban(ctx context.Context, _ int64) error {
	user := oneOf(w.crasher.faults.r, giftUsers()...)
	set := func(m client.Mutation, event string) error {
		entry := client.Append{Stream: giftsLog, Records: []client.Record{{Body: []byte(event + " " + user)}}}
		_, err := w.Commit(ctx, client.Transaction{Mutations: []client.Mutation{m}, Appends: []client.Append{entry}})
		return err
	}
	return errors.Join(set(client.Mutation{Key: banKey(user)}, "ban"), set(client.Mutation{Key: banKey(user), Delete: true}, "lift"))
}

// move adds a user to the rooms, or sometimes removes one. It also asks for a missing border between the script's ranges.
func (w *gifts) move(ctx context.Context, _ int64) error {
	r, rooms := w.crasher.faults.r, giftRooms()
	user, joins := oneOf(r, giftUsers()...), r.IntN(3) != 0
	change := client.MemberChanges{Remove: []string{user}, Record: &client.Record{Body: []byte("leave " + user)}}
	if joins {
		change = client.MemberChanges{Set: []client.Member{{User: user}}, Record: &client.Record{Body: []byte("join " + user)}}
	}
	w.c.splitAtOneOf(keys.Plain(feedTenant, nil), keys.StreamPrefix(feedTenant, []byte(rooms[0])), keys.StreamPrefix(feedTenant, []byte(rooms[1])))
	in := oneOf(r, rooms, rooms, rooms[:1])
	_, err := w.Txn(ctx, func(tx *client.Tx) error {
		for _, room := range in {
			tx.SetMembers(room, change)
			tx.Write(client.Mutation{Key: rosterKey(room, user), Delete: !joins})
		}
		return nil
	})
	return err
}

// streams returns the records of the log and the rooms.
func (w *gifts) streams(ctx context.Context) (map[string][]client.Record, error) {
	all := map[string][]client.Record{}
	for _, name := range append(giftRooms(), giftsLog) {
		for r, err := range w.Records(ctx, name, client.ReadOptions{}) {
			if err != nil {
				return nil, err
			}
			all[name] = append(all[name], r)
		}
	}
	return all, nil
}

// replay checks the messages of a room, and adds the facts that follow from its records to want.
func (w *gifts) replay(room string, records, bans []client.Record, paid map[string]int, want map[string]uint64) {
	members, stored := map[string]client.Member{}, map[string]uint64{}
	for _, r := range records {
		if event, user, _ := strings.Cut(string(r.Body), " "); event == "leave" {
			delete(members, user)
			continue
		} else if event == "join" {
			members[user] = client.Member{FirstSeq: cmp.Or(members[user].FirstSeq, r.Seq), ReadSeq: members[user].ReadSeq}
			continue
		}
		m, isMember := members[r.Sender]
		w.expect(isMember, "%s has message %d of %q, who was no member then", room, r.Seq, r.Sender)
		lastBan := ""
		for _, b := range bans {
			if event, user, _ := strings.Cut(string(b.Body), " "); user == r.Sender && b.Version < r.Version {
				lastBan = event
			}
		}
		w.expect(lastBan != "ban", "%s has message %d of %s, which follows a ban that it was checked against", room, r.Seq, r.Sender)
		w.expect(stored[r.ClientID] == 0, "%s has message %s twice", room, r.ClientID)
		if stored[r.ClientID] = r.Seq; strings.Contains(string(r.Body), "paid=true") {
			paid[r.Sender]++
		}
		if strings.Contains(string(r.Body), "keep=false") || max(m.ReadSeq+1, m.FirstSeq) == r.Seq {
			members[r.Sender] = client.Member{FirstSeq: m.FirstSeq, ReadSeq: r.Seq}
		}
	}
	for _, sent := range slices.Sorted(maps.Keys(w.sent)) {
		if id, ok := strings.CutPrefix(sent, room+" "); ok {
			w.expect(stored[id] == w.sent[sent], "message %s was answered with the number %d, and has %d (0: none)", sent, w.sent[sent], stored[id])
		}
	}
	for user, m := range members {
		want[string(rosterKey(room, user))], want["cursor of "+user+" in "+room] = 0, m.ReadSeq
	}
}

// facts returns the keys of the script, and the cursors in its users' inboxes.
func (w *gifts) facts(ctx context.Context) (map[string]uint64, error) {
	got := map[string]uint64{}
	for _, user := range giftUsers() {
		wanted := [][]byte{paidKey(user)}
		for _, room := range giftRooms() {
			wanted = append(wanted, rosterKey(room, user))
		}
		items, _, keysErr := w.BatchGet(ctx, wanted, 0)
		inbox, err := w.InboxPage(ctx, user, client.InboxOptions{})
		if err = errors.Join(keysErr, err); err != nil {
			return nil, err
		}
		for _, item := range items {
			got[string(item.Key)], _ = strconv.ParseUint(string(item.Value), 10, 64) // a roster's key has no value
		}
		for _, c := range inbox.Conversations {
			got["cursor of "+user+" in "+c.Stream] = c.Member.ReadSeq
		}
	}
	return got, nil
}

// audit compares the keys, members and cursors with the records. It fails without a verdict if those change meanwhile.
func (w *gifts) audit(ctx context.Context) error {
	before, beforeErr := w.streams(ctx)
	got, factsErr := w.facts(ctx)
	after, err := w.streams(ctx)
	if err = errors.Join(beforeErr, factsErr, err); err != nil {
		return err
	}
	if !maps.EqualFunc(before, after, func(a, b []client.Record) bool { return len(a) == len(b) }) {
		return errors.New("a transaction has committed meanwhile")
	}
	paid, want := map[string]int{}, map[string]uint64{}
	for _, room := range giftRooms() {
		w.replay(room, after[room], after[giftsLog], paid, want)
	}
	for user, n := range paid {
		want[string(paidKey(user))] = uint64(n)
	}
	w.expect(maps.Equal(got, want), "the store has %v, but its records imply %v", got, want)
	return nil
}

// finish audits a cluster at rest. w may be nil.
func (w *gifts) finish() {
	if w != nil {
		w.atRest("answered the audit", w.audit)
	}
}
