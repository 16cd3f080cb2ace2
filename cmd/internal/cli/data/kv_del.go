package data

import (
	"bytes"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newDel(a *cli.App, enc *cli.Codec) *cobra.Command {
	var o client.DeleteOptions
	c := &cobra.Command{
		Use: "del KEY", Aliases: []string{"delete"}, Short: "Delete a key", Args: cli.ArgsBetween(1, 1), PreRunE: refuseVersionZero,
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.Decode("key", args[0])
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			w, err := cl.Delete(c.Context(), key, o)
			if err != nil {
				return cli.KeyError(key, err)
			}
			return printWritten(a, w)
		},
	}
	c.Flags().Uint64Var(&o.IfVersion, "if-version", 0, "delete only if the key has this version")
	return c
}

const delRangeHelp = `Deletes all keys with a prefix, or from --start up to but not including
--end. Keys that are written while the command runs are kept. The command deletes in batches, so
an error may leave some of the keys. In that case, run it again. To delete atomically, use the
step delete-prefix of vipkv txn.`

func newDelRange(a *cli.App, enc *cli.Codec) *cobra.Command {
	var prefix, start, end string
	var all bool
	c := &cobra.Command{
		Use: "del-range", Short: "Delete a span of keys", Long: delRangeHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			// An empty flag never means "no bound". Otherwise an unset variable in a shell script could delete more keys than
			// intended.
			hasSpan, hasOneBound := prefix+start+end != "", (start == "") != (end == "")
			if all == hasSpan || hasOneBound {
				return cli.Usagef("", "give --prefix, or both --start and --end, or --all")
			}
			var span client.ScanOptions
			if err := scanBounds(&span, enc, prefix, start, end); err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			d, err := cl.DeleteRange(c.Context(), span.Start, span.End, client.DeleteRangeOptions{})
			if err != nil && !bytes.Equal(d.Next, span.Start) {
				return cli.Failf(cli.ExitAmbiguous, "run the command again to delete the rest",
					"the keys before %s are deleted, but deleting the rest failed: %w", cli.Quote(d.Next), err)
			}
			if err != nil {
				return err
			}
			if d.Keys == 0 {
				noteUnmatched(a, prefix)
			}
			return a.Result(cli.Object{"deleted": d.Keys}, "ok, %d deleted\n", d.Keys)
		},
	}
	c.Flags().Var(prefixFlag(&prefix), "prefix", "delete keys with this prefix")
	c.Flags().StringVar(&start, "start", "", "first key to delete")
	c.Flags().StringVar(&end, "end", "", "delete only keys before this key")
	c.Flags().BoolVar(&all, "all", false, "delete all keys of the tenant; its streams stay")
	return c
}
