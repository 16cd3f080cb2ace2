package main

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// EraseUser removes a name from members, senders and reactions, but not from keys, notices or the names of streams. So
// those hold an alias instead. Each user has a conversation self/ALIAS, with one record. Its sender
// is the only way from the alias to the name, and an erasure removes it.

const (
	selfPrefix   = "self/"
	aliasPattern = `~[0-9a-f]{24}` // no name has a tilde
	erasedName   = "Deleted user"
)

var anyAlias = regexp.MustCompile(aliasPattern)

// loadAliasKey returns the tenant's secret for aliases, which the first server makes.
func loadAliasKey(ctx context.Context, c *client.Client) ([]byte, error) {
	key := []byte("alias-key")
	if _, err := c.Put(ctx, key, []byte(rand.Text()), client.PutOptions{IfAbsent: true}); err != nil && !is[*rpcerr.ConditionFailedError](err) {
		return nil, err
	}
	item, err := c.Get(ctx, key)
	return item.Value, err
}

func (r rooms) alias(user string) string {
	mac := hmac.New(sha256.New, r.aliasKey)
	mac.Write([]byte(user))
	return "~" + hex.EncodeToString(mac.Sum(nil)[:12])
}

// resolve replaces the aliases in some texts with names.
func (r rooms) resolve(ctx context.Context, texts ...*string) error {
	var streams []string
	for _, text := range texts {
		for _, alias := range anyAlias.FindAllString(*text, -1) {
			streams = append(streams, selfPrefix+alias)
		}
	}
	slices.Sort(streams)
	names := map[string]string{}
	for some := range slices.Chunk(slices.Compact(streams), 100) {
		last, err := r.c.LastRecords(ctx, some)
		if err != nil {
			return err
		}
		for i, l := range last {
			if l.Record != nil {
				names[strings.TrimPrefix(some[i], selfPrefix)] = l.Record.Sender
			}
		}
	}
	for _, text := range texts {
		*text = anyAlias.ReplaceAllStringFunc(*text, func(alias string) string { return cmp.Or(names[alias], erasedName) })
	}
	return nil
}

// register makes sure that the aliases of some users lead to their names.
func (r rooms) register(ctx context.Context, users ...string) error {
	for _, user := range users {
		if _, err := r.ownRecord(ctx, user); err != nil {
			return err
		}
	}
	return nil
}

// ownRecord returns the record that leads to a user's name. It makes one for a user who is new, or was erased.
func (r rooms) ownRecord(ctx context.Context, user string) (client.Record, error) {
	self := selfPrefix + r.alias(user)
	for {
		page, err := r.c.HistoryPage(ctx, self, user, client.HistoryOptions{Reverse: true, Limit: 1})
		switch {
		case is[*rpcerr.NotMemberError](err):
			if err = r.begin(ctx, self, client.Record{Body: []byte("{}")}); err == nil {
				_, err = r.add(ctx, user, self)
			}
		case err != nil:
		case len(page.Records) == 1 && page.Records[0].Sender == user && page.Records[0].State != client.RecordRedacted:
			return page.Records[0], nil
		case !page.Head.KeepSet:
			err = r.c.Retain(ctx, self, 0) // whatever the tenant's retention is
		default: // concurrent calls have the same id, and so make one record
			_, err = r.c.Send(ctx, self, user, client.Record{ClientID: fmt.Sprint(page.Head.LastSeq), Body: []byte("{}")}, client.SendOptions{})
		}
		if err != nil {
			return client.Record{}, err
		}
	}
}

// checkKnown refuses a name that is in no conversation, which is most likely mistyped. Whoever has opened the page is in general.
func (r rooms) checkKnown(ctx context.Context, name string) error {
	if inbox, err := r.c.InboxPage(ctx, name, client.InboxOptions{Limit: 1}); err != nil || inbox.Total > 0 {
		return err
	}
	some, err := r.c.MembersPage(ctx, general, client.MembersOptions{Limit: 1000})
	if err != nil {
		return err
	}
	advice := "They must open the chat once first."
	if i := slices.IndexFunc(some.Members, func(m client.Member) bool { return strings.EqualFold(m.User, name) }); i >= 0 {
		advice = "Did you mean " + some.Members[i].User + "?"
	}
	return refusal("Nobody here is called " + name + ". " + advice)
}

// toggle returns a list that has an item once if on is true, and otherwise lacks it.
func toggle(list []string, item string, on bool) []string {
	if list = slices.DeleteFunc(list, func(s string) bool { return s == item }); on {
		return append(list, item)
	}
	return list
}
