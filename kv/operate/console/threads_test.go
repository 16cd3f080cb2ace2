package console

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestLabelsAndRepliesShowButNoPrivateState(t *testing.T) {
	cluster, ctx := clienttest.Start(t, 1), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.Open(ctx, client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme"), Timeout: time.Minute})
	must(c, err)
	defer c.Close()
	const odd = `a&b=\ "c"`
	must(c.SetMembers(ctx, "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))
	must(c.Send(ctx, "room", "ada", client.Record{Body: []byte("lunch?"), Labels: []string{odd}}, client.SendOptions{}))
	for range 3 {
		must(c.Send(ctx, "room", "ada", client.Record{Body: []byte("yes"), Labels: []string{client.ThreadLabel(2)}, Quiet: true}, client.SendOptions{}))
	}
	must(c.Recall(ctx, "room", "ada", 5))

	open := func(link string) []widget {
		_, params, _ := strings.Cut(link, "?")
		values, _ := url.ParseQuery(params)
		return (&source{cfg: Config{Data: c}, cache: cache{entries: map[string]*entry{}}}).streamPart(ctx, query{Values: values, page: "stream"})
	}
	shows := func(link, want string) widget {
		t.Helper()
		w := open(link)[1]
		var got []string
		for _, m := range w.Messages {
			if got = append(got, m.Seq); m.Quiet {
				got = append(got, "quiet")
			}
			if m.Replies != nil {
				got = append(got, m.Replies.Text)
			}
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("%s shows %q, want %s", link, got, want)
		}
		return w
	}
	turn := func(w widget, text string) string {
		return w.Turn[slices.IndexFunc(w.Turn, func(c choice) bool { return c.Text == text })].Link
	}
	room := labelLink("room", "")
	root := shows(room, "1 2 2 replies 3 quiet 4 quiet 5 quiet").Messages[1]
	shows(root.Replies.Link, "2 2 replies 3 quiet 4 quiet 5 quiet")
	shows(root.Labels[0].Link, "2 2 replies")
	shows(room+"&before=3", "1 2 2 replies")
	shows(room+"&label=none", "")

	pages := func() string {
		all, err := json.Marshal([][]widget{open(room), open(root.Replies.Link), open(root.Labels[0].Link)})
		must(all, err)
		return string(all)
	}
	before := pages()
	must(c.SetState(ctx, "room", "ada", client.StateChange{Muted: new(true), Data: []byte("a draft"), Hide: []client.SeqRange{{First: 2, Last: 3}}}))
	if after := pages(); after != before {
		t.Errorf("a private state has changed the pages:\n%s\n%s", before, after)
	}

	// A long stream is searched in parts, and a count says that it is incomplete.
	must(c.Append(ctx, "room", make([]client.Record, 2*searchRows), client.AppendOptions{}))
	must(c.Send(ctx, "room", "ada", client.Record{Labels: []string{client.ThreadLabel(2)}}, client.SendOptions{}))
	shows(room+"&before=3", "1 2 at least 2 replies")
	shows(turn(shows(turn(shows(root.Labels[0].Link, ""), "Older"), ""), "Older"), "2 at least 2 replies")
	thread := shows(root.Replies.Link, "2 at least 2 replies 3 quiet 4 quiet 5 quiet")
	shows(turn(shows(turn(thread, "Newer"), ""), "Newer"), fmt.Sprint(2*searchRows+6))
}
