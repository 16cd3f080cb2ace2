package main

import (
	"iter"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

// readFlags choose the timestamp of a read, and whether a follower may answer it.
type readFlags struct {
	at uint64
	client.FollowerOptions
}

func (r *readFlags) register(c *cobra.Command) {
	f := c.Flags()
	f.Uint64Var(&r.at, "at", 0, "read at this timestamp (default: now)")
	f.DurationVar(&r.MaxStaleness, "stale", 0,
		"read from a follower, whose data may be out of date by up to this long, such as 5s")
	f.Uint64Var(&r.MinAt, "min-at", 0,
		"read from a follower, at this timestamp or later; to see a write, give its version")
}

// fromFollower reports whether the flags ask for a read from a follower.
func fromFollower(c *cobra.Command) bool {
	return c.Flags().Changed("stale") || c.Flags().Changed("min-at")
}

func (r *readFlags) get(c *cobra.Command, cl *client.Client, key []byte) (client.Item, error) {
	if !fromFollower(c) {
		return cl.GetAt(c.Context(), key, r.at)
	}
	item, _, err := cl.Followers(r.FollowerOptions).Get(c.Context(), key, r.at)
	return item, err
}

func (r *readFlags) scan(
	c *cobra.Command, cl *client.Client, o client.ScanOptions,
) iter.Seq2[client.Item, error] {
	o.At = r.at
	if !fromFollower(c) {
		return cl.Scan(c.Context(), o)
	}
	return cl.Followers(r.FollowerOptions).Scan(c.Context(), o)
}

func itemJSON(item client.Item) object {
	return object{"version": item.Version}.bytes("key", item.Key).bytes("value", item.Value).
		expires(item.Expires)
}
