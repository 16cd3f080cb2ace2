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

// Trust says which entries erase by their times; see client.EraseOptions.TrustTime.
type Trust int

// The values of Trust.
const (
	TrustNone Trust = iota
	TrustBare       // those without a position
	TrustAll
)

// Result counts what a replay has done.
type Result struct {
	client.Erased
	Users   int       // who are finished
	Spared  []string  // those of them who have data that is or may be newer, in order
	Refused []Refusal // ordered by line; their users are not finished
}

// ErrNoPosition is the reason for refusing a time alone, unless times are trusted.
var ErrNoPosition = errors.New("it has no position, so nothing proves that the user's data is older than the erasure")

// Refusal is an entry that has erased nothing, because its time cannot be trusted.
type Refusal struct {
	Entry
	Err error
}

// Replay repeats the erasures of users, and calls progress after each user. It goes on after a Refusal, so the caller must
// check Result.Refused. Any other error ends it at once.
func Replay(ctx context.Context, users [][]Entry, trust Trust, erase Eraser, progress func(Result)) (Result, error) {
	var mu sync.Mutex // guards total
	total := Result{Spared: []string{}}
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(usersAtOnce)
	for _, entries := range users {
		if running.Err() != nil {
			break
		}
		g.Go(func() error {
			done, spared, err := replayUser(running, entries, trust, erase)
			mu.Lock()
			defer mu.Unlock()
			total.Conversations, total.Records = total.Conversations+done.Conversations, total.Records+done.Records
			total.Refused = append(total.Refused, done.Refused...)
			if err != nil || len(done.Refused) > 0 {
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
	slices.SortFunc(total.Refused, func(a, b Refusal) int { return cmp.Compare(a.Line, b.Line) })
	return total, err
}

// replayUser repeats one user's erasures in turn, so that the last one sees whether any data is left.
func replayUser(ctx context.Context, entries []Entry, trust Trust, erase Eraser) (total Result, spared bool, err error) {
	for _, e := range entries {
		if e.Position == "" && trust == TrustNone {
			total.Refused = append(total.Refused, Refusal{e, ErrNoPosition})
			continue
		}
		done, err := erase(ctx, e.User, e.Time, client.EraseOptions{Position: e.Position, TrustTime: e.Position == "" || trust == TrustAll,
			Done: func(r client.EraseReceipt) { spared = r.Spared }})
		total.Conversations, total.Records = total.Conversations+done.Conversations, total.Records+done.Records
		if invalid, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); ok && invalid.Field == "before" {
			total.Refused = append(total.Refused, Refusal{e, err})
		} else if err != nil {
			return total, false, fmt.Errorf("line %d, user %q: %w", e.Line, e.User, err)
		}
	}
	return total, spared, nil
}
