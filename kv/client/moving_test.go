package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// bodies returns what a user sees of a room: the number and the body of each message that has one.
func (r recipeTest) bodies(room, user string) (all []string) {
	for m, err := range r.c.History(r.t.Context(), room, user, client.HistoryOptions{Limit: 10_000}) {
		if r.ok(err); len(m.Body) > 0 {
			all = append(all, fmt.Sprintf("%d:%s", m.Seq, m.Body))
		}
	}
	return all
}

func TestMovingKeepsTheNumbersOfMessages(t *testing.T) {
	r, c, ctx := startRecipe(t)
	const room = "chat/old"
	var old []client.Record
	for i, seq := range []uint64{2, 3, 1500, 2600} {
		old = append(old, client.Record{Seq: seq, Sender: []string{"ada", "gone"}[i%2], Body: []byte{'a' + byte(i)},
			OriginalTime: time.Date(2020, 1, 1+i, 0, 0, 0, 0, time.UTC)})
	}
	interrupted, interrupt := context.WithCancel(ctx)
	defer interrupt()
	r.cluster.After(func(_ context.Context, call clienttest.Call) error {
		if strings.HasPrefix(call.Method, "Import") {
			interrupt()
		}
		return nil
	})
	r.is("the first run has failed", copyMessages(interrupted, c, room, old) != nil, "true")
	for range 2 {
		r.ok(errors.Join(copyMessages(ctx, c, room, old), copyMember(ctx, c, room, "ada", 3)))
	}
	r.is("messages", r.bodies(room, "ada"), "[2:a 3:b 1500:c 2600:d]")
	page, err := c.HistoryPage(ctx, room, "ada", client.HistoryOptions{Badge: true})
	r.ok(err)
	r.is("the badge leaves out the gaps", page.Badge.Count, "2")
	r.is("unordered messages", copyMessages(ctx, c, "chat/unordered", []client.Record{old[1], old[0]}), "message 2 of chat/unordered is out of order")

	for range 2 {
		r.ok(sendAs(ctx, c, room, "ada", 2601, []byte("e")))
	}
	for _, seq := range []uint64{2601, 2603} {
		r.is("a wrong number is refused", failedWith[*rpcerr.StreamConflictError](sendAs(ctx, c, room, "ada", seq, []byte("f"))), "true")
	}
	m, err := memberOf(ctx, c, room, "ada")
	r.ok(err)
	r.is("the member", fmt.Sprint(m.User, " ", m.ReadSeq), "ada 2601")
	_, err = memberOf(ctx, c, room, "gone")
	r.is("a former sender is no member", failedWith[*rpcerr.NotMemberError](err), "true")
}

func TestMovingAccountsHaveUniqueAddresses(t *testing.T) {
	r, c, ctx := startRecipe(t)
	secret := []byte("0123456789abcdef0123456789abcdef")
	save := func(a account) error {
		_, err := c.Txn(ctx, func(tx *client.Tx) error { return saveAccount(ctx, tx, secret, a) })
		return err
	}
	find := func(kind, address string) (id string) {
		r.ok(c.Txn(ctx, func(tx *client.Tx) error {
			a, err := findAccount(ctx, tx, secret, kind, address)
			if id = a.ID; errors.Is(err, client.ErrNotFound) {
				return nil
			}
			return err
		}))
		return id
	}
	var racers sync.WaitGroup
	var won atomic.Int32
	for i := range 8 {
		racers.Go(func() {
			if err := save(account{ID: fmt.Sprint("u", i), Email: "ada@example.org", Phone: fmt.Sprint("+4930123", i)}); err == nil {
				won.Add(1)
			} else if !errors.Is(err, errTaken) {
				t.Error(err)
			}
		})
	}
	racers.Wait()
	r.is("sign-ups with one address", won.Load(), "1")
	r.is("keys", len(r.keys("")), "3")
	ada := find("email", " Ada@Example.org")
	phone := "+4930123" + strings.TrimPrefix(ada, "u")
	r.ok(save(account{ID: ada, Email: "new@example.org", Phone: phone}))
	r.ok(save(account{ID: "bob", Email: "ada@example.org"}))
	r.is("a taken address", save(account{ID: "bob", Phone: phone}), errTaken.Error())
	r.is("owners", []string{find("email", "ada@example.org"), find("email", "new@example.org"), find("phone", phone)}, "[bob "+ada+" "+ada+"]")
	for _, entry := range r.keys("") {
		key, _, _ := strings.Cut(entry, "=")
		r.is("an address in "+key, strings.Contains(key, "example") || strings.Contains(key, "+49"), "false")
	}
	for _, id := range []string{ada, "bob", "nobody"} {
		r.ok(c.Txn(ctx, func(tx *client.Tx) error { return deleteAccount(ctx, tx, secret, id) }))
	}
	r.is("keys at the end", r.keys(""), "[]")
}

func TestMovingExpiresAWholeRoom(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.send("ada", "old")
	r.cluster.SetAhead(2 * time.Minute)
	r.send("ada", "new")
	for _, room := range []string{recipeRoom, recipeRoom, "chat/missing"} {
		r.ok(expireRoom(ctx, c, room, time.Now().Add(time.Minute)))
	}
	r.is("messages", r.bodies(recipeRoom, "bob"), "[3:new]")
}

func TestMovingExpiresSingleMessages(t *testing.T) {
	r, c, ctx := startRecipe(t)
	r.run(queueTimers)
	for _, body := range []string{`{"ttl":60}`, `{"ttl":60}`, `{"ttl":60}`, "stays", `{"ttl":7200}`} {
		r.send("ada", body)
	}
	r.awaitKeys(ctx, "due/", 4)
	r.ok(c.Truncate(ctx, recipeRoom, 3))
	r.ok(c.Recall(ctx, recipeRoom, "ada", 3))
	r.ok(redactDue(ctx, c, time.Now().Add(time.Hour)))
	r.is("messages", r.bodies(recipeRoom, "bob"), `[5:stays 6:{"ttl":7200}]`)
	r.is("timers", len(r.keys("due/")), "1")
}

// Senders work in parallel, so an expiry that waits for each answer falls behind. Nor may one room hold up the others.
func TestMovingExpiryWorksInParallel(t *testing.T) {
	r, c, ctx := startRecipe(t)
	const messages, together = 1100, 64 // more than a page of timers
	r.run(queueTimers)
	expiring := make([]client.Record, messages)
	for i := range expiring {
		expiring[i].Body = []byte(`{"ttl":1}`)
	}
	r.ok(c.Append(ctx, "chat/failing", expiring[:1], client.AppendOptions{}))
	r.ok(c.Append(ctx, recipeRoom, expiring, client.AppendOptions{}))
	r.awaitKeys(ctx, "due/", messages+1)
	var arrived atomic.Int32
	enough := make(chan struct{})
	r.cluster.Before(func(ctx context.Context, call clienttest.Call) error {
		redact, ok := call.Request.(*vipkvpb.RedactRequest)
		if !ok {
			return nil
		} else if string(redact.Stream) != recipeRoom {
			return rpcerr.Invalid("stream", "is broken")
		}
		if arrived.Add(1) == together {
			close(enough)
		}
		select {
		case <-enough:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	r.is("the failure is reported", failedWith[*rpcerr.InvalidArgumentError](redactDue(ctx, c, time.Now().Add(time.Hour))), "true")
	r.is("messages", r.bodies(recipeRoom, "bob"), "[]")
	r.is("timers", len(r.keys("due/")), "1")
}

func TestManualQuotesTheCodeThatRuns(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, sends, _ := strings.Cut(read("../../docs/develop/transactions.md"), "## Messages and members")
	for source, page := range map[string]string{"example_moving_test.go": read("../../docs/develop/moving.md"), "txn_conversations_test.go": sends} {
		blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(page, -1)
		if len(blocks) == 0 {
			t.Errorf("the page of %s has no Go code", source)
		}
		for _, block := range blocks {
			if !strings.Contains(read(source), block[1]) {
				t.Errorf("%s does not have this code:\n%s", source, block[1])
			}
		}
	}
}
