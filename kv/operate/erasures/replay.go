package erasures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const usersAtOnce = 8

// Eraser is client.Client.EraseUserBefore.
type Eraser func(ctx context.Context, user string, before time.Time, o client.EraseOptions) (client.Erased, error)

// Result counts what a replay has done.
type Result struct {
	client.Erased
	Users  int      // who are finished
	Spared []string // those of them who have data that is or may be newer, in order
}

// Replay repeats the erasures of users, and calls progress after each user. If the cluster refuses an entry's time, Replay finishes the other
// users before it fails. Any other error ends it at once.
func Replay(ctx context.Context, users [][]Entry, erase Eraser, progress func(Result)) (Result, error) {
	var mu sync.Mutex // guards total and refused
	var refused error
	total := Result{Spared: []string{}}
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(usersAtOnce)
	for _, entries := range users {
		if running.Err() != nil {
			break
		}
		g.Go(func() error {
			done, spared, err := replayUser(running, entries, erase)
			mu.Lock()
			defer mu.Unlock()
			total.Conversations, total.Records = total.Conversations+done.Conversations, total.Records+done.Records
			if err != nil {
				if invalid, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); ok && invalid.Field == "before" {
					refused, err = cmp.Or(refused, err), nil
				}
				return err
			}
			if spared {
				total.Spared = append(total.Spared, entries[0].User)
			}
			total.Users++
			progress(total)
			return nil
		})
	}
	err := cmp.Or(g.Wait(), ctx.Err())
	slices.Sort(total.Spared)
	return total, cmp.Or(err, refused)
}

// replayUser repeats one user's erasures in turn, so that the last one sees whether any data is left.
func replayUser(ctx context.Context, entries []Entry, erase Eraser) (total client.Erased, spared bool, err error) {
	for _, e := range entries {
		done, err := erase(ctx, e.User, e.Time, client.EraseOptions{Position: e.Position, Done: func(r client.EraseReceipt) { spared = r.Spared }})
		total.Conversations, total.Records = total.Conversations+done.Conversations, total.Records+done.Records
		if err != nil {
			return total, false, fmt.Errorf("line %d, user %q: %w", e.Line, e.User, err)
		}
	}
	return total, spared, nil
}
