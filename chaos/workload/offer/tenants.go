package offer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

// Workload is what the loud tenants do.
type Workload string

// The workloads.
const (
	Appends Workload = "appends" // of one record each
	// Chat is 40 % sends, 40 % pages of the latest 50 messages, and 20 % unread counts of a user's conversations.
	Chat Workload = "chat"
)

const (
	conversations = 1000 // of all loud tenants together
	members       = 4    // of a conversation
	perUser       = 10   // conversations
	pageMessages  = 50
	bodyBytes     = 140
)

// tenants makes the calls of a run.
type tenants struct {
	spec        Spec
	clients     []*client.Client
	loud, quiet [][]*client.Client // by client, then by tenant
	web         []*webClient
	body        []byte
}

func connect(ctx context.Context, s Spec) (*tenants, error) {
	t := &tenants{spec: s, body: make([]byte, bodyBytes)}
	for i := range t.body {
		t.body[i] = 'a' + rand.N[byte](26)
	}
	for range s.Clients {
		c, err := client.Open(ctx, client.Options{Endpoints: s.Endpoints, Credential: s.Loud[0]})
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
		t.clients, t.loud, t.quiet = append(t.clients, c), append(t.loud, derive(c, s.Loud)), append(t.quiet, derive(c, s.Quiet))
		if len(s.URLs) > 0 {
			w, err := newWebClient(s.URLs, s.CAFile)
			if err != nil {
				return nil, errors.Join(err, t.close())
			}
			t.web = append(t.web, w)
			if err := w.fillPools(ctx, s.Loud[0]); err != nil {
				return nil, errors.Join(err, t.close())
			}
		}
	}
	return t, nil
}

func derive(c *client.Client, credentials []string) (derived []*client.Client) {
	for _, credential := range credentials {
		derived = append(derived, c.WithCredential(credential))
	}
	return derived
}

func (t *tenants) close() (err error) {
	for _, c := range t.clients {
		err = errors.Join(err, c.Close())
	}
	for _, w := range t.web {
		w.client.CloseIdleConnections()
	}
	return err
}

// perTenant returns the number of a tenant's conversations.
func (t *tenants) perTenant() int { return max(conversations/len(t.spec.Loud), perUser) }

func stream(conversation int) string { return "room/" + strconv.Itoa(conversation) }

func user(conversation, member int) string {
	return "user" + strconv.Itoa(conversation/perUser*members+member)
}

// prepare gives each conversation of the chat workload its members, and a page of messages.
func (t *tenants) prepare(ctx context.Context) error {
	if t.spec.Workload != Chat {
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(32)
	for n := range t.perTenant() {
		for _, c := range t.loud[0] {
			g.Go(func() error {
				history, changes := make([]client.Record, pageMessages), client.MemberChanges{}
				for i := range history {
					history[i].Body = t.body
				}
				for m := range members {
					changes.Set = append(changes.Set, client.Member{User: user(n, m), FirstSeq: 1})
				}
				if _, err := c.Append(ctx, stream(n), history, client.AppendOptions{}); err != nil {
					return fmt.Errorf("prepare a conversation: %w", err)
				}
				_, err := c.SetMembers(ctx, stream(n), changes)
				return err
			})
		}
	}
	return g.Wait()
}

// callLoud makes a call of a random loud tenant. Its deadline counts from when it was due.
func (t *tenants) callLoud(ctx context.Context, due time.Time) (err error) {
	ctx, cancel := context.WithDeadline(ctx, due.Add(t.spec.Deadline))
	defer cancel()
	through, tenant, n := rand.N(len(t.clients)), rand.N(len(t.spec.Loud)), rand.N(t.perTenant())
	c := t.loud[through][tenant]
	switch draw := rand.N(100); {
	case t.web != nil:
		err = t.web[through].append(ctx, t.spec.Loud[tenant], stream(n), t.body)
	case t.spec.Workload == Appends:
		_, err = c.Append(ctx, stream(n), []client.Record{{Body: t.body}}, client.AppendOptions{})
	case draw < 40:
		_, err = c.Send(ctx, stream(n), user(n, rand.N(members)), client.Record{Body: t.body}, client.SendOptions{})
	case draw < 80:
		_, err = c.Latest(ctx, stream(n), pageMessages)
	default:
		_, err = c.InboxPage(ctx, user(n, rand.N(members)), client.InboxOptions{})
	}
	return err
}

func (t *tenants) callQuiet(ctx context.Context, due time.Time) error {
	ctx, cancel := context.WithDeadline(ctx, due.Add(t.spec.Deadline))
	defer cancel()
	c := t.quiet[rand.N(len(t.clients))][rand.N(len(t.spec.Quiet))]
	_, err := c.Append(ctx, stream(rand.N(perUser)), []client.Record{{Body: t.body}}, client.AppendOptions{})
	return err
}
