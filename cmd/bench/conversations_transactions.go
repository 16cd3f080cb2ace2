package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

// fillTransactions returns the cells in which all callers send to one conversation in transactions, and the one in which they
// also do the calls by which a message expires (docs/develop/moving.md). The second tenant is split between its keys and its
// conversation.
func (b *bench) fillTransactions(ctx context.Context) ([]cell, error) {
	const room = "gifts"
	whole, wholeErr := b.openTenant(ctx, "gifts")
	split, err := b.openTenant(ctx, "split-gifts", room)
	if err = errors.Join(wholeErr, err); err != nil {
		return nil, err
	}
	// The callers share one key that they only read, so their transactions check it at the end, while the conversation waits.
	frozen := client.Condition{Key: []byte("frozen")}
	gift := func(name string, cl *client.Client, conditions ...client.Condition) cell {
		return cell{workload{name, func(ctx context.Context, w *caller) error {
			message := newMessage(w)
			_, err := cl.Commit(ctx, client.Transaction{Conditions: conditions,
				Mutations: []client.Mutation{{Key: fmt.Append(nil, "payment/", message.ClientID)}},
				Sends:     []client.Send{{Stream: room, User: userName(w.rand.IntN(fewMembers)), Record: message}}})
			return err
		}}, roomCallers}
	}
	expire := func(ctx context.Context, w *caller) error {
		sent, err := whole.Send(ctx, room, userName(w.rand.IntN(fewMembers)), newMessage(w), client.SendOptions{})
		if err == nil {
			_, err = whole.Read(ctx, room, client.ReadOptions{After: sent.Seq - 1, Before: sent.Seq + 1})
		}
		if err == nil {
			_, err = whole.InEpoch(room, sent.Epoch).Redact(ctx, room, sent.Seq)
		}
		return err
	}
	cells := []cell{gift(wholeGift, whole), gift(splitGift, split), gift(checkedGift, split, frozen), {workload{expiringSend, expire}, roomCallers}}
	return cells, errors.Join(addMembers(ctx, whole, room, fewMembers), addMembers(ctx, split, room, fewMembers))
}
