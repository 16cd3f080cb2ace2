package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	pageMessages = 50
	// In the annotated page, reactedMessages have reactionsEach reactions.
	reactedMessages, reactionsEach = 10, 3
	// reactionTargets is the number of messages to which the cell smallAnnotate reacts. After the last, it begins again.
	reactionTargets = 100_000
	messagesPerCall = 5000
)

// fillAnnotations returns the cell in which the members react to one message after the other, and the cells that read the
// latest page with and without reactions.
func (b *bench) fillAnnotations(ctx context.Context) ([]cell, error) {
	cl, err := b.openTenant(ctx, "reactions")
	for room, n := range map[string]int{smallAnnotate: reactionTargets, plainPage: pageMessages, annotatedPage: pageMessages} {
		if err == nil {
			err = addMessages(ctx, cl, b.vipkv.newCaller(), room, n)
		}
	}
	react := func(ctx context.Context, room string, user, message int) error {
		_, err := cl.Annotate(ctx, room, userName(user), uint64(2+message), []byte("👍"), client.AnnotateOptions{}) // 1 is the welcome
		return err
	}
	for i := 0; err == nil && i < reactedMessages*reactionsEach; i++ {
		err = react(ctx, annotatedPage, i%reactionsEach, i/reactionsEach*pageMessages/reactedMessages)
	}
	var reactions atomic.Int64
	return []cell{{workload{smallAnnotate, func(ctx context.Context, _ *caller) error {
		n := int(reactions.Add(1))
		return react(ctx, smallAnnotate, n%fewMembers, n/fewMembers%reactionTargets)
	}}, roomCallers}, latestPage(cl, plainPage, 0), latestPage(cl, annotatedPage, reactedMessages*reactionsEach)}, err
}

// addMessages makes a conversation of a few members, who have sent n messages.
func addMessages(ctx context.Context, cl *client.Client, w *caller, room string, n int) error {
	err := addMembers(ctx, cl, room, fewMembers)
	for ; err == nil && n > 0; n -= messagesPerCall {
		records := make([]client.Record, min(n, messagesPerCall))
		for i := range records {
			records[i] = newMessage(w)
			records[i].Sender = userName(i % fewMembers)
		}
		_, err = cl.Import(ctx, room, records, client.AppendOptions{})
	}
	return err
}

// latestPage returns the cell that reads the conversation with the cell's name.
func latestPage(cl *client.Client, name string, reactions int) cell {
	user, o := userName(0), client.HistoryOptions{Reverse: true, Limit: pageMessages, Annotations: reactions > 0}
	return cell{workload{name, func(ctx context.Context, _ *caller) error {
		page, err := cl.HistoryPage(ctx, name, user, o)
		found := 0
		for i := range page.Records {
			found += len(page.Records[i].Annotations)
		}
		if err == nil && (len(page.Records) != pageMessages || found != reactions) {
			err = fmt.Errorf("got %d messages with %d reactions, want %d with %d", len(page.Records), found, pageMessages, reactions)
		}
		return err
	}}, roomCallers}
}
