package data

import (
	"context"
	"iter"
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newRead(a *cli.App) *cobra.Command {
	var last, limit int
	var follow bool
	var o client.ReadOptions
	var times bool
	c := &cobra.Command{
		Use: "read NAME", Short: "Print the records of a stream", Args: cli.ArgsBetween(1, 1),
		Long: "Prints records in the order of their numbers. --last N prints the newest N records.\n" +
			"--reverse prints the newest record first.",
		RunE: func(c *cobra.Command, args []string) error {
			f := c.Flags()
			if f.Changed("last") && (f.Changed("after") || f.Changed("before") || f.Changed("reverse")) {
				return cli.Usagef("", "--last cannot be combined with --after, --before or --reverse")
			}
			byTime := f.Changed("since") || f.Changed("until")
			if byTime && f.Changed("last") {
				return cli.Usagef("use --reverse --limit N", "--last cannot be combined with --since or --until")
			}
			if last < 0 || limit < 0 || (f.Changed("last") && last == 0) {
				return cli.Usagef("", "--last must be positive, and --limit must not be negative")
			}
			if follow && (f.Changed("before") || f.Changed("until") || f.Changed("reverse") || f.Changed("limit")) {
				return cli.Usagef("", "--follow cannot be combined with --before, --until, --reverse or --limit")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			cl = cli.InEpoch(c, cl, args)
			if follow {
				return followStream(c.Context(), a, cl, args[0], o, last)
			}
			records := readRecords(c.Context(), cl, args[0], o, last, limit)
			if last > 0 {
				limit = 0
			}
			shown, _, more, err := recordListing(times || byTime).Print(a, records, limit)
			if err != nil {
				return streamError(args[0], err)
			} else if !more || f.Changed("limit") {
				return nil
			}
			from := "--after "
			if o.Reverse {
				from = "--before "
			}
			a.Note("more records follow: go on with " + from + cli.U64(shown.Seq))
			return nil
		},
	}
	f := c.Flags()
	f.IntVar(&last, "last", 0, "print only this many of the newest records, oldest first")
	f.Uint64Var(&o.After, "after", 0, "print records with a greater number")
	f.Uint64Var(&o.Before, "before", 0, "print records with a smaller number; 0: no limit")
	f.BoolVar(&o.Reverse, "reverse", false, "print the newest record first")
	f.BoolVarP(&follow, "follow", "f", false, "then print new records and edits as they come, one to a line, until interrupted")
	f.IntVar(&limit, "limit", 100, "maximum number of records; 0: no limit")
	f.Var(cli.PastTime{At: &o.Since}, "since", "print records from this time on, such as 2026-03-01T09:00Z, or 2h for two hours ago")
	f.Var(cli.PastTime{At: &o.Until}, "until", "print records before this time")
	f.BoolVar(&times, "times", false, "print when each record was appended, or its original time if it was imported; --json, --since and --until do so too")
	return c
}

// readRecords yields the newest records if last is positive, and otherwise those that o selects. limit is the number that the
// caller wants; 0: all.
func readRecords(ctx context.Context, cl *client.Client, name string, o client.ReadOptions, last, limit int) iter.Seq2[client.Record, error] {
	if last > 0 {
		return func(yield func(client.Record, error) bool) {
			records, err := cl.Latest(ctx, name, last)
			if err != nil {
				yield(client.Record{}, err)
			}
			for _, r := range records {
				if !yield(r, nil) {
					return
				}
			}
		}
	}
	if o.Limit = cli.ListingPageItems; limit > 0 {
		o.Limit = min(limit+1, o.Limit) // the extra record shows whether there are more
	}
	return cl.Records(ctx, name, o)
}

// recordListing lists records, in a table with their times only if times is true, and with their senders if any has one.
func recordListing(times bool) cli.Listing[client.Record] {
	return cli.Listing[client.Record]{Field: "records", Object: recordJSON, Bytes: func(r client.Record) int { return len(r.Body) },
		Table: func(page []client.Record) [][]string { return recordTable(page, times) }}
}

func recordTable(records []client.Record, times bool) [][]string {
	rows := [][]string{{"SEQ", "APPENDED", "SENDER", "CLIENT ID", "BODY"}}
	if slices.ContainsFunc(records, func(r client.Record) bool { return !r.OriginalTime.IsZero() }) {
		rows[0][1] = "TIME"
	}
	for _, r := range records {
		rows = append(rows, []string{cli.U64(r.Seq), cli.TimeText(r.Time().UnixMilli()), senderText(r), cli.Quote([]byte(r.ClientID)), bodyText(r)})
	}
	if slices.ContainsFunc(records, hasLabels) {
		rows[0] = slices.Insert(rows[0], 4, "LABELS")
		for i, r := range records {
			rows[i+1] = slices.Insert(rows[i+1], 4, labelsText(r))
		}
	}
	senders := slices.ContainsFunc(records, func(r client.Record) bool { return r.Sender != "" })
	for i := 0; i < len(rows) && !senders; i++ {
		rows[i] = slices.Delete(rows[i], 2, 3)
	}
	for i := 0; i < len(rows) && !times; i++ {
		rows[i] = slices.Delete(rows[i], 1, 2)
	}
	return rows
}

func recordJSON(r client.Record) cli.Object {
	return withLabels(cli.Object{
		"seq": r.Seq, "client_id": r.ClientID, "version": r.Version, "state": r.State.String(),
		"appended_ms": r.AppendTime.UnixMilli(),
	}.WithText("version").Bytes("body", r.Body).Sender(r).OriginalTime(r), r)
}

func bodyText(r client.Record) string {
	if r.State == client.RecordRedacted {
		return "(redacted)"
	}
	return cli.QuoteValue(r.Body)
}
