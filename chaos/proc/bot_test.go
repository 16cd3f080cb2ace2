package proc_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

// botVariable makes the test binary a bot. It holds a credential and endpoints, separated by spaces.
const botVariable = "VIPKV_TEST_BOT"

// runBot answers each message of all rooms until it is killed. The answers have no client ids, which would hide repeats.
func runBot(arguments []string) error {
	ctx := context.Background()
	cl, err := client.Open(ctx, client.Options{Credential: arguments[0], Endpoints: arguments[1:]})
	if err != nil {
		return err
	}
	o := client.ConsumeOptions{Cursor: []byte("cursors/bot"), InitialState: true, Limit: 10}
	return cl.Consume(ctx, client.StreamPrefix("rooms/"), o, func(tx *client.Tx, changes []client.Change) error {
		for _, c := range changes {
			tx.Append("answers", client.Record{Body: fmt.Appendf(nil, "%s %d %s", c.Stream, c.Record.Seq, c.Record.Body)})
		}
		_, err := fmt.Println() // tells the test that a commit is about to begin
		return err
	})
}

// A bot that is killed 100 times, each time near a commit, answers each of 10,000 messages exactly once.
func TestBotAnswersOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: kills a process 100 times")
	}
	const kills, total = 100, 10_000
	var all []message
	for m := loadMessages(t); len(all) < total; {
		for _, tenant := range slices.Sorted(maps.Keys(m.tenants)) {
			for _, room := range slices.Sorted(maps.Keys(m.tenants[tenant])) {
				all = append(all, m.tenants[tenant][room]...)
			}
		}
	}
	c, ctx := newCluster(t, proc.Options{Nodes: 3}), within(t, 10*time.Minute)
	credential, err := c.NewTenant(ctx, "chat")
	must(t, err)
	cl, err := client.Open(ctx, client.Options{Credential: credential, Endpoints: c.Endpoints()})
	must(t, err)
	defer cl.Close()
	// runUntil starts the bot, waits for a number of its commits, calls then, and kills the bot.
	runUntil := func(commits int, then func()) {
		bot := exec.CommandContext(ctx, os.Args[0])
		bot.Env = append(os.Environ(), botVariable+"="+credential+" "+strings.Join(c.Endpoints(), " "))
		bot.Stderr = os.Stderr
		out, err := bot.StdoutPipe()
		must(t, err)
		must(t, bot.Start())
		defer func() { _, _ = bot.Process.Kill(), bot.Wait() }()
		for range commits {
			_, err := out.Read(make([]byte, 1))
			must(t, err)
		}
		then()
	}
	want := map[string]bool{}
	for batch := range slices.Chunk(all[:total], total/kills) {
		rooms := map[string][]client.Record{}
		for _, m := range batch {
			room := "rooms/" + m.Tenant + "/" + m.Conversation
			rooms[room] = append(rooms[room], client.Record{Body: []byte(m.Text)})
		}
		for room, records := range rooms {
			a, err := cl.Append(ctx, room, records, client.AppendOptions{})
			must(t, err)
			for i, r := range records {
				want[fmt.Sprintf("%s %d %s", room, a.FirstSeq+uint64(i), r.Body)] = true
			}
		}
		runUntil(1+rand.N(9), func() { time.Sleep(rand.N(3 * time.Millisecond)) })
	}
	runUntil(0, func() {
		for b, err := range cl.Watch(ctx, client.Stream("answers"), client.WatchOptions{InitialState: true}) {
			must(t, err)
			for _, answer := range b.Changes {
				if !want[string(answer.Record.Body)] {
					t.Fatalf("answer %d is a repeat, or answers no message: %.80q", answer.Record.Seq, answer.Record.Body)
				}
				delete(want, string(answer.Record.Body))
			}
			if len(want) == 0 {
				break
			}
		}
	})
	if h, err := cl.Head(ctx, "answers"); err != nil || h.LastSeq != total {
		t.Errorf("%d answers, %v; want %d", h.LastSeq, err, total)
	}
}
