package main

import (
	"context"
	"iter"
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

func newRead(a *app) *cobra.Command {
	var last, limit int
	var follow bool
	var o client.ReadOptions
	var times bool
	c := &cobra.Command{
		Use: "read NAME", Short: "Print the records of a stream", Args: argsBetween(1, 1),
		Long: "Prints records in the order of their numbers. --last N prints the newest N records.\n" +
			"--reverse prints the newest record first.",
		RunE: func(c *cobra.Command, args []string) error {
			f := c.Flags()
			if f.Changed("last") && (f.Changed("after") || f.Changed("before") || f.Changed("reverse")) {
				return usagef("", "--last cannot be combined with --after, --before or --reverse")
			}
			byTime := f.Changed("since") || f.Changed("until")
			if byTime && f.Changed("last") {
				return usagef("use --reverse --limit N", "--last cannot be combined with --since or --until")
			}
			if last < 0 || limit < 0 || (f.Changed("last") && last == 0) {
				return usagef("", "--last must be positive, and --limit must not be negative")
			}
			if follow && (f.Changed("before") || f.Changed("until") || f.Changed("reverse") || f.Changed("limit")) {
				return usagef("", "--follow cannot be combined with --before, --until, --reverse or --limit")
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			cl = inEpoch(c, cl, args)
			if follow {
				return a.follow(c.Context(), cl, args[0], o, last)
			}
			records := readRecords(c.Context(), cl, args[0], o, last, limit)
			if last > 0 {
				limit = 0
			}
			shown, _, more, err := recordListing(times || byTime).print(a, records, limit)
			if err != nil {
				return streamError(args[0], err)
			} else if !more || f.Changed("limit") {
				return nil
			}
			from := "--after "
			if o.Reverse {
				from = "--before "
			}
			a.note("more records follow: go on with " + from + u64(shown.Seq))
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
	f.Var(pastTime{&o.Since}, "since", "print records from this time on, such as 2026-03-01T09:00Z, or 2h for two hours ago")
	f.Var(pastTime{&o.Until}, "until", "print records before this time")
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
	if o.Limit = listingPageItems; limit > 0 {
		o.Limit = min(limit+1, o.Limit) // the extra record shows whether there are more
	}
	return cl.Records(ctx, name, o)
}

// recordListing lists records, in a table with their times only if times is true, and with their senders if any has one.
func recordListing(times bool) listing[client.Record] {
	return listing[client.Record]{field: "records", object: recordJSON, bytes: func(r client.Record) int { return len(r.Body) },
		table: func(page []client.Record) [][]string { return recordTable(page, times) }}
}

func recordTable(records []client.Record, times bool) [][]string {
	rows := [][]string{{"SEQ", "APPENDED", "SENDER", "CLIENT ID", "BODY"}}
	if slices.ContainsFunc(records, func(r client.Record) bool { return !r.OriginalTime.IsZero() }) {
		rows[0][1] = "TIME"
	}
	for _, r := range records {
		rows = append(rows, []string{u64(r.Seq), timeText(r.Time().UnixMilli()), senderText(r), quote([]byte(r.ClientID)), bodyText(r)})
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

func recordJSON(r client.Record) object {
	return object{
		"seq": r.Seq, "client_id": r.ClientID, "version": r.Version, "state": r.State.String(),
		"appended_ms": r.AppendTime.UnixMilli(),
	}.withText("version").bytes("body", r.Body).sender(r).originalTime(r)
}

// sender adds the field "sender", if the record has one.
func (o object) sender(r client.Record) object {
	if r.Sender != "" {
		o["sender"] = r.Sender
	}
	return o
}

// originalTime adds the field "time_ms", if the record has an original time.
func (o object) originalTime(r client.Record) object {
	if !r.OriginalTime.IsZero() {
		o["time_ms"] = r.OriginalTime.UnixMilli()
	}
	return o
}

func bodyText(r client.Record) string {
	if r.State == client.RecordRedacted {
		return "(redacted)"
	}
	return quoteValue(r.Body)
}
