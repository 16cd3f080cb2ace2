package data

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// followStream prints the records that o or last select, and then the stream's changes. The watch begins before the records
// are read, so that nothing falls between the two.
func followStream(ctx context.Context, a *cli.App, cl *client.Client, name string, o client.ReadOptions, last int) error {
	begun := false
	for b, err := range cl.Watch(ctx, client.Stream(name), client.WatchOptions{}) {
		if err == nil && !begun {
			begun = true
			o.After, err = printBacklog(ctx, a, cl, name, o, last)
		}
		if err == nil {
			err = printChanges(a, slices.DeleteFunc(slices.Clone(b.Changes), func(c client.Change) bool {
				if c.Kind == client.ChangeDeleteStream && c.FloorSeq > o.After {
					o.After = 0 // the numbers of a new stream may begin at 1
				}
				return c.Kind == client.ChangeAppend && c.Record.Seq <= o.After
			}))
		}
		if _, gap := errors.AsType[*rpcerr.GapError](err); gap {
			return cli.Failf(cli.ExitNotFound, "run the command again, to read what the stream has now", "%w", streamError(name, err))
		}
		if err != nil {
			return unlessInterrupted(ctx, streamError(name, err))
		}
	}
	return nil
}

// printBacklog prints existing records as appends, and returns the number of the last one.
func printBacklog(ctx context.Context, a *cli.App, cl *client.Client, name string, o client.ReadOptions, last int) (uint64, error) {
	if last > 0 {
		h, err := cl.Head(ctx, name)
		if err != nil {
			return 0, err
		}
		o.After = max(h.FloorSeq-1, h.LastSeq-min(h.LastSeq, uint64(last)))
	}
	o.Limit = 1000
	for r, err := range cl.Records(ctx, name, o) {
		if err == nil {
			err = printChanges(a, []client.Change{{Kind: client.ChangeAppend, Stream: name, Version: r.Version, Record: r}})
		}
		if err != nil {
			return 0, err
		}
		o.After = r.Seq
	}
	return o.After, nil
}

func newStreamDelete(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a stream with its records", Args: cli.ArgsBetween(1, 1),
		Long: "Deletes a stream with its records and its name. An append makes it again, with a new epoch.\n" +
			"While the tenant's history still has the old records, the new numbers continue after theirs.",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			version, err := cl.DeleteStream(c.Context(), args[0], nil)
			if errors.Is(err, client.ErrNotFound) {
				return cli.Failf(cli.ExitNotFound, "\"stream list\" shows the streams", "stream %s does not exist", cli.Quote([]byte(args[0])))
			}
			if err != nil {
				return streamError(args[0], withHint[*rpcerr.StreamConflictError](err,
					"remove its members first: vipkv conversation members lists them, and vipkv conversation remove removes them"))
			}
			return a.Result(cli.Object{"version": version}.WithText("version"), "ok, stream %s is deleted\n", cli.Quote([]byte(args[0])))
		}),
	}
}
