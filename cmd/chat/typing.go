package main

import (
	"context"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// typingTime is how long a key says that its user is typing. An expiry is no change, so the page has a timer of its own.
const typingTime = 5 * time.Second

func typingPrefix(room string) string { return "typing/" + room + ":" }

// typing tells the members who have a room open that a user is writing.
func (r rooms) typing(ctx context.Context, user, room string) error {
	if err := r.checkMember(ctx, user, room); err != nil {
		return err
	}
	_, err := r.c.Put(ctx, []byte(typingPrefix(room)+r.alias(user)), nil, client.PutOptions{TTL: typingTime})
	return err
}

// followTyping delivers who else is typing in a room while the user is a member, until ctx ends or a call fails.
func (r rooms) followTyping(ctx context.Context, user, room string, deliver func(event) error) error {
	prefix := typingPrefix(room)
	for batch, err := range r.c.Watch(ctx, client.KeyPrefix([]byte(prefix)), client.WatchOptions{InitialState: true}) {
		if err != nil {
			return err
		}
		for _, c := range batch.Changes {
			e := event{Typing: strings.TrimPrefix(string(c.Key), prefix)}
			if c.Kind != client.ChangePut || e.Typing == r.alias(user) {
				continue
			}
			if err := r.checkMember(ctx, user, room); is[*rpcerr.NotMemberError](err) {
				break
			} else if err != nil {
				return err
			}
			if err := r.resolve(ctx, &e.Typing); err != nil {
				return err
			}
			if err := deliver(e); err != nil {
				return err
			}
		}
	}
	return nil
}
