package bubble_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// The calls of all tenants share the memory of their answers. Each gets its own bytes, also beside calls that are cancelled.
func TestReusedMemoryKeepsTenantsApart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 1)
		defer func() { must(t, w.Close()) }()
		other, err := w.Tenant(t.Context(), "other")
		must(t, err)
		var callers sync.WaitGroup
		defer callers.Wait()
		for tenant, cl := range []*client.Client{acme, other} {
			// The pages grow past the limits of the cache, of a pipe's message, and of the reused memory.
			for i, size := range []int{10, 200, 900, 1000, 5000} {
				callers.Go(func() {
					if err := chatAlone(t.Context(), cl, fmt.Sprint("u", i), bytes.Repeat([]byte{byte('a' + 8*tenant + i)}, size)); err != nil {
						t.Errorf("tenant %d, bodies of %d bytes: %v", tenant, size, err)
					}
				})
			}
		}
	})
}

// chatAlone sends a body to the user's own conversation again and again, and checks the page and the inbox each time.
func chatAlone(ctx context.Context, cl *client.Client, user string, body []byte) error {
	const sends = 40
	// The first record creates the stream, and the user does not see it.
	if _, err := cl.Append(ctx, user, make([]client.Record, 1), client.AppendOptions{}); err != nil {
		return err
	}
	if _, err := cl.SetMembers(ctx, user, client.MemberChanges{Set: []client.Member{{User: user, FirstSeq: 2, Data: body[:8]}}}); err != nil {
		return err
	}
	var abandoned sync.WaitGroup
	defer abandoned.Wait()
	for n := 1; n <= sends; n++ {
		if _, err := cl.Send(ctx, user, user, client.Record{Body: body}, client.SendOptions{}); err != nil {
			return err
		}
		brief, cancel := context.WithCancel(ctx)
		abandoned.Go(func() { _, _ = cl.Latest(brief, user, sends) }) // it races with its cancellation
		inbox, err := cl.InboxPage(ctx, user, client.InboxOptions{})
		if cancel(); err != nil {
			return err
		}
		if c := inbox.Conversations; len(c) != 1 || c[0].Head.LastSeq != uint64(1+n) || !bytes.Equal(c[0].Member.Data, body[:8]) {
			return fmt.Errorf("inbox %d is %+v", n, c)
		}
		page, err := cl.HistoryPage(ctx, user, user, client.HistoryOptions{Reverse: n%2 == 0, Limit: sends})
		if err != nil {
			return err
		}
		if len(page.Records) != n {
			return fmt.Errorf("page %d has %d records", n, len(page.Records))
		}
		for _, r := range page.Records {
			if r.Sender != user || !bytes.Equal(r.Body, body) {
				return fmt.Errorf("page %d has %.20q from %q", n, r.Body, r.Sender)
			}
		}
	}
	return nil
}
