package data

import (
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newReplace(a *cli.App) *cobra.Command {
	var version uint64
	c := &cobra.Command{
		Use: "replace NAME SEQ [BODY|-]", Short: "Replace the body of a record", Args: cli.ArgsBetween(2, 3),
		Long: "Replaces the body of a record, which keeps its number. Without BODY, the new body is\n" +
			"read from standard input. With --if-version, the body is replaced only if the record\n" +
			"still has that version (\"stream read --json\" shows it).",
		PreRunE: refuseVersionZero,
		RunE: func(c *cobra.Command, args []string) error {
			seq, err := seqArgument(args[1])
			if err != nil {
				return err
			}
			if len(args) == 2 {
				args = append(args, "-")
			}
			body, err := cli.Codec{}.Value(a, args[2], ValueBytesMax)
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if version == 0 { // Replace needs a version, so read the current one
				page, err := cli.InEpoch(c, cl, args).Read(c.Context(), args[0], client.ReadOptions{After: seq - 1, Limit: 1})
				if err != nil {
					return streamError(args[0], err)
				}
				if len(page.Records) == 0 || page.Records[0].Seq != seq {
					return streamError(args[0], cli.Failf(cli.ExitNotFound, "", "there is no record %d", seq))
				}
				version = page.Records[0].Version
			}
			version, err = cli.InEpoch(c, cl, args).Replace(c.Context(), args[0],
				client.Record{Seq: seq, Body: body, Version: version})
			return printAmended(a, args[0], "replaced", seq, version, cli.WriteError(err, c.Flags().Changed("if-version")))
		},
	}
	c.Flags().Uint64Var(&version, "if-version", 0,
		"replace only if the record has this version (default: its current version)")
	return c
}

func newRedact(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "redact NAME SEQ", Short: "Delete the body of a record permanently", Args: cli.ArgsBetween(2, 2),
		Long: "Deletes the body of a record permanently. The record keeps its number and its client id.",
		RunE: func(c *cobra.Command, args []string) error {
			seq, err := seqArgument(args[1])
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			version, err := cli.InEpoch(c, cl, args).Redact(c.Context(), args[0], seq)
			return printAmended(a, args[0], "redacted", seq, version, err)
		},
	}
}

func newRetain(a *cli.App) *cobra.Command {
	var keep time.Duration
	c := &cobra.Command{
		Use: "retain NAME --keep TIME", Short: "Set how long a stream keeps its records",
		Long: "Sets how long a stream keeps its records. Older records are deleted within an hour.",
		Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if !c.Flags().Changed("keep") {
				return cli.Usagef("for example --keep 720h", "--keep is missing")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Retain(c.Context(), args[0], keep); err != nil {
				return streamError(args[0], err)
			}
			return a.Result(cli.Object{"keep_ms": keep.Milliseconds()}, "ok\n")
		},
	}
	c.Flags().DurationVar(&keep, "keep", 0,
		"how long to keep a record, such as 720h; at least 1m, or 0 for no limit")
	return c
}

func seqArgument(s string) (uint64, error) {
	seq, err := strconv.ParseUint(s, 10, 64)
	if err != nil || seq == 0 {
		return 0, cli.Usagef("\"stream read\" shows the numbers", "SEQ must be a record's number, not %q", s)
	}
	return seq, nil
}

// printAmended prints the result of a replace or a redact, or returns err if it is not nil. The parameter action is
// "replaced" or "redacted".
func printAmended(a *cli.App, stream, action string, seq, version uint64, err error) error {
	if err != nil {
		return streamError(stream, err)
	}
	return a.Result(cli.Object{"seq": seq, "version": version}.WithText("version"), "ok, record %d is %s\n", seq, action)
}

func newStreamList(a *cli.App) *cobra.Command {
	var prefix string
	var limit int
	c := &cobra.Command{
		Use: "list [PREFIX]", Short: "List streams", Args: prefixArgument(&prefix),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 0 {
				return cli.Usagef("", "--limit is negative")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			_, count, more, err := streamListing().Print(a, cl.Streams(c.Context(), prefix), limit)
			if err == nil && count == 0 {
				noteUnmatched(a, prefix)
			} else if more && !c.Flags().Changed("limit") {
				a.NoteMore("streams")
			}
			return err
		},
	}
	c.Flags().Var(prefixFlag(&prefix), "prefix", "list streams with this prefix")
	c.Flags().IntVar(&limit, "limit", 1000, "maximum number of streams; 0: no limit")
	return c
}

func streamListing() cli.Listing[client.NamedHead] {
	return cli.Listing[client.NamedHead]{
		Field: "streams",
		Bytes: func(s client.NamedHead) int { return len(s.Name) },
		Object: func(s client.NamedHead) cli.Object {
			return cli.Object{"head": headJSON(s.Head)}.Bytes("stream", []byte(s.Name))
		},
		Table: func(page []client.NamedHead) [][]string {
			rows := [][]string{{"STREAM", "FIRST", "LAST"}}
			for _, s := range page {
				rows = append(rows, []string{cli.Quote([]byte(s.Name)), cli.U64(s.Head.FloorSeq), cli.U64(s.Head.LastSeq)})
			}
			return rows
		},
	}
}
