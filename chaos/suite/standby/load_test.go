package standby_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const accounts, rooms, users = 8, 4, 5

func account(i int) []byte { return fmt.Appendf(nil, "bank/%d", i) }
func room(i int) string    { return fmt.Sprint("room", i) }
func user(i int) string    { return fmt.Sprint("user", i) }

func records(n int) []client.Record { return slices.Repeat([]client.Record{{Body: []byte("x")}}, n) }

// load is the work of the clients from one promotion to the next.
type load struct {
	*world
	name string // ends the keys and streams of its chains
	stop func()

	acked   []uint64 // the version of each chain's last write
	watch   client.ChangesOptions
	watched uint64
}

func (w *world) join(stream, user string) {
	get(w.c.SetMembers(w.Context(), stream, client.MemberChanges{Set: []client.Member{{User: user}}, Record: &records(1)[0]}))
}

func (w *world) startLoad() *load {
	ctx, cancel := context.WithCancel(w.Context())
	var clients sync.WaitGroup
	l := &load{world: w, name: fmt.Sprint(rand.Uint32()), stop: func() { cancel(); clients.Wait() }}
	w.join("chain"+l.name, "ada")
	l.watch.Token = get(w.c.Changes(ctx, client.Stream("z"+l.name), l.watch)).Token
	for _, step := range []func(context.Context){l.chain, l.transfer, l.anything, l.anything, l.poll} {
		clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(rand.N(300 * time.Millisecond)) {
				step(ctx)
			}
		})
	}
	return l
}

// once repeats a write with one request id.
func (w *world) once(ctx context.Context, write func(client.RequestID) error) {
	var id client.RequestID
	persist(ctx, func() (err error) { id, err = w.c.NewRequestID(ctx); return err })
	if ctx.Err() == nil {
		persist(ctx, func() error { return write(id) })
	}
}

// chain makes three writes that follow each other, and tend to lie in different ranges.
func (l *load) chain(ctx context.Context) {
	l.once(ctx, func(id client.RequestID) error {
		_, _, err := l.c.Add(ctx, []byte("a"+l.name), 1, client.NumberOptions{RequestID: id})
		return err
	})
	l.once(ctx, func(id client.RequestID) error {
		_, err := l.c.Send(ctx, "chain"+l.name, "ada", records(1)[0], client.SendOptions{RequestID: id})
		return err
	})
	l.once(ctx, func(id client.RequestID) error {
		done, err := l.c.Commit(ctx, client.Transaction{RequestID: id,
			Mutations: []client.Mutation{{Key: []byte("z" + l.name), Value: fmt.Append(nil, len(l.acked)+1)}},
			Appends:   []client.Append{{Stream: "z" + l.name, Records: records(1)}}})
		if err == nil {
			l.acked = append(l.acked, uint64(done.Version))
			l.count("chains")
		}
		return err
	})
}

func (l *load) transfer(ctx context.Context) {
	p := rand.Perm(accounts)
	_, err := l.c.Txn(ctx, func(tx *client.Tx) error {
		if p[2] < 3 { // a span makes it take two rounds
			for range tx.Scan(ctx, []byte("c"), []byte("d")) {
			}
		}
		tx.Add(account(p[0]), 7)
		tx.Add(account(p[1]), -7)
		return nil
	})
	if err == nil {
		l.count("payments")
	}
}

// anything makes a random call, which may well be refused.
func (l *load) anything(ctx context.Context) {
	c, r, u := l.c, room(rand.N(rooms)), user(rand.N(users))
	rec, log := client.Record{ClientID: fmt.Sprint(rand.Uint64()), Body: []byte("hello")}, fmt.Sprint("log", rand.N(2))
	switch rarely := rand.N(4) == 0; rand.N(16) {
	case 0, 1, 2:
		c.SetMembers(ctx, r, client.MemberChanges{Set: []client.Member{{User: u}}, Record: &rec})
	case 3:
		c.SetMembers(ctx, r, client.MemberChanges{Remove: []string{u}})
	case 4, 5, 6, 7:
		if sent, err := c.Send(ctx, r, u, rec, client.SendOptions{Remember: time.Duration(rand.N(2)) * time.Hour}); err == nil {
			if c.Edit(ctx, r, u, client.Record{Seq: sent.Seq, Version: sent.Version, Body: []byte("edited")}); rarely {
				c.Recall(ctx, r, u, sent.Seq)
			}
		}
	case 8:
		c.MarkRead(ctx, r, u, 0, client.MarkReadOptions{})
	case 9:
		if c.InboxPage(ctx, u, client.InboxOptions{}); rarely {
			c.EraseUser(ctx, u, client.EraseOptions{})
		}
	case 10:
		c.Append(ctx, log, records(30), client.AppendOptions{})
	case 11:
		if h, _ := c.Head(ctx, log); rarely {
			c.Truncate(ctx, log, h.LastSeq)
		}
	case 12:
		if c.Retain(ctx, log, time.Hour); rarely {
			c.DeleteStream(ctx, log, nil)
		}
	case 13, 14:
		c.Put(ctx, []byte(u), rec.Body, client.PutOptions{TTL: time.Duration(rand.N(2)) * time.Second})
	case 15:
		c.Delete(ctx, []byte(u), client.DeleteOptions{})
	}
}

// poll continues the watch of the chains' stream.
func (l *load) poll(ctx context.Context) {
	batch, err := l.c.Changes(ctx, client.Stream("z"+l.name), l.watch)
	if err != nil {
		return
	}
	for _, c := range batch.Changes {
		if l.watched++; c.Record.Seq != l.watched {
			panic("the watch has lost or repeated a record")
		}
	}
	l.watch.Token = batch.Token
}

// finish stops a load that must have lost nothing.
func (l *load) finish() {
	l.stop()
	time.Sleep(time.Second)
	l.check(math.MaxUint64)
	if l.poll(l.Context()); l.watched < uint64(len(l.acked)) {
		l.Errorf("the watch has seen %d of %d records", l.watched, len(l.acked))
	}
}

func (l *load) number(key []byte) int {
	item, err := l.c.Get(l.Context(), key)
	if errors.Is(err, client.ErrNotFound) {
		return 0
	}
	return get(strconv.Atoi(string(get(item, err).Value)))
}

// check requires a consistent prefix of the writes, with all that were acknowledged up to a timestamp.
func (l *load) check(keptUpTo uint64) {
	ctx, c, sum := l.Context(), l.c, 0
	owed, _ := slices.BinarySearch(l.acked, keptUpTo)
	added, sent := l.number([]byte("a"+l.name)), int(get(c.Head(ctx, "chain"+l.name)).LastSeq)-1
	committed, logged := l.number([]byte("z"+l.name)), int(get(c.Head(ctx, "z"+l.name)).LastSeq)
	for i := range accounts {
		sum += l.number(account(i))
	}
	if added < sent || sent < committed || committed < added-1 || committed != logged || committed < owed || owed == 0 || sum != 0 {
		l.Errorf("no prefix: %d added, %d sent, %d committed, %d logged, %d owed; the accounts have %d", added, sent, committed, logged, owed, sum)
	}
	var byRoom, byUser []string
	for i := range rooms {
		page := get(c.MembersPage(ctx, room(i), client.MembersOptions{}))
		for _, m := range page.Members {
			byRoom = append(byRoom, room(i)+m.User)
		}
		stored := get(c.Read(ctx, room(i), client.ReadOptions{Limit: 10000})).Records
		next := get(c.Append(ctx, room(i), records(1), client.AppendOptions{}))
		if len(page.Members) != page.Head.Members || uint64(len(stored))+1 != next.FirstSeq {
			l.Errorf("the head of %s disagrees with its rows", room(i))
		}
	}
	for i := range users {
		for _, in := range get(c.InboxPage(ctx, user(i), client.InboxOptions{})).Conversations {
			byUser = append(byUser, in.Stream+user(i))
		}
	}
	if slices.Sort(byUser); !slices.Equal(byRoom, byUser) {
		l.Errorf("the members are %v, and the inboxes %v", byRoom, byUser)
	}
	get(c.Append(ctx, "log0", records(1), client.AppendOptions{}))
}
