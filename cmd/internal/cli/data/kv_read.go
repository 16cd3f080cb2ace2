package data

import (
	"iter"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

// readFlags choose the timestamp of a read, and whether a follower may answer it.
type readFlags struct {
	at cli.ReadTime
	client.FollowerOptions
}

func (r *readFlags) register(c *cobra.Command) {
	f := c.Flags()
	f.Var(&r.at, "at", "read at this version, or at a time such as 2026-12-27T09:29:34Z or -5m (default: now)")
	f.DurationVar(&r.MaxStaleness, "stale", 0,
		"read from a follower, whose data may be out of date by up to this long, such as 5s")
	f.Var(input.TimestampFlag(&r.MinAt), "min-at",
		"read from a follower, at this timestamp or later; to see a write, give its version")
}

// fromFollower reports whether the flags ask for a read from a follower.
func fromFollower(c *cobra.Command) bool {
	return c.Flags().Changed("stale") || c.Flags().Changed("min-at")
}

func (r *readFlags) get(c *cobra.Command, cl *client.Client, key []byte) (client.Item, error) {
	if !fromFollower(c) {
		return cl.GetAt(c.Context(), key, r.at.Timestamp)
	}
	item, _, err := cl.Followers(r.FollowerOptions).Get(c.Context(), key, r.at.Timestamp)
	return item, err
}

func (r *readFlags) scan(
	c *cobra.Command, cl *client.Client, o client.ScanOptions,
) iter.Seq2[client.Item, error] {
	o.At = r.at.Timestamp
	if !fromFollower(c) {
		return cl.Scan(c.Context(), o)
	}
	return cl.Followers(r.FollowerOptions).Scan(c.Context(), o)
}

func itemJSON(item client.Item) cli.Object {
	return cli.Object{"version": item.Version}.WithText("version").Bytes("key", item.Key).Bytes("value", item.Value).
		Expires(item.Expires)
}
