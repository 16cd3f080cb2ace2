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
	Spared []string // those of them who have newer data, in order
}

// Replay repeats erasures, and calls progress after each. If the cluster refuses an entry's time, Replay finishes the other
// entries before it fails. Any other error ends it at once.
func Replay(ctx context.Context, entries []Entry, erase Eraser, progress func(Result)) (Result, error) {
	var mu sync.Mutex // guards total and refused
	var refused error
	total := Result{Spared: []string{}}
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(usersAtOnce)
	for _, e := range entries {
		if running.Err() != nil {
			break
		}
		g.Go(func() error {
			var receipt client.EraseReceipt
			done, err := erase(running, e.User, e.Time, client.EraseOptions{Done: func(r client.EraseReceipt) { receipt = r }})
			mu.Lock()
			defer mu.Unlock()
			total.Conversations, total.Records = total.Conversations+done.Conversations, total.Records+done.Records
			if err != nil {
				err = fmt.Errorf("line %d, user %q: %w", e.Line, e.User, err)
				if invalid, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); ok && invalid.Field == "before" {
					refused, err = cmp.Or(refused, err), nil
				}
				return err
			}
			if receipt.Spared {
				total.Spared = append(total.Spared, e.User)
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
