package main

import (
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
			if follow {
				return a.follow(c.Context(), cl, args[0], o, last)
			}
			var records []client.Record
			more := false
			if last > 0 {
				records, err = cl.Latest(c.Context(), args[0], last)
			} else {
				records, more, err = readRecords(c, cl, args[0], o, limit)
			}
			if err != nil {
				return streamError(args[0], err)
			}
			if err := a.printRecords(records, times || byTime); err != nil || !more || f.Changed("limit") {
				return err
			}
			from := "--after "
			if o.Reverse {
				from = "--before "
			}
			a.note("more records follow: go on with " + from + u64(records[len(records)-1].Seq))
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
	f.Var(pastTime{&o.Since}, "since", "print records appended at or after this time, such as 2026-03-01T09:00Z, or 2h for two hours ago")
	f.Var(pastTime{&o.Until}, "until", "print records appended before this time")
	f.BoolVar(&times, "times", false, "print when each record was appended; --json, --since and --until do so too")
	return c
}

// readRecords returns at most limit records, and whether there are more. Limit 0 means all.
func readRecords(c *cobra.Command, cl *client.Client, name string, o client.ReadOptions, limit int) (
	out []client.Record, more bool, err error,
) {
	if limit > 0 {
		o.Limit = min(limit+1, 1000) // the page size; the extra record shows whether there are more
	}
	return firstOf(cl.Records(c.Context(), name, o), limit)
}

// firstOf returns at most limit records, and whether there are more. Limit 0 means all.
func firstOf(records iter.Seq2[client.Record, error], limit int) (out []client.Record, more bool, err error) {
	for r, err := range records {
		if err != nil {
			return nil, false, err
		}
		if limit > 0 && len(out) == limit {
			return out, true, nil
		}
		out = append(out, r)
	}
	return out, false, nil
}

// printRecords prints records, in a table with their times only if times is true, and with their senders if any has one.
func (a *app) printRecords(records []client.Record, times bool) error {
	if a.json {
		out := make([]object, len(records))
		for i, r := range records {
			out[i] = recordJSON(r)
		}
		return a.printJSON(object{"records": out})
	}
	rows := [][]string{{"SEQ", "APPENDED", "SENDER", "CLIENT ID", "BODY"}}
	for _, r := range records {
		rows = append(rows, []string{u64(r.Seq), timeText(r.AppendTime.UnixMilli()), senderText(r), quote([]byte(r.ClientID)), bodyText(r)})
	}
	senders := slices.ContainsFunc(records, func(r client.Record) bool { return r.Sender != "" })
	for i := 0; i < len(rows) && !senders; i++ {
		rows[i] = slices.Delete(rows[i], 2, 3)
	}
	for i := 0; i < len(rows) && !times; i++ {
		rows[i] = slices.Delete(rows[i], 1, 2)
	}
	return a.table(rows)
}

func recordJSON(r client.Record) object {
	return object{
		"seq": r.Seq, "client_id": r.ClientID, "version": r.Version, "state": r.State.String(),
		"appended_ms": r.AppendTime.UnixMilli(),
	}.withText("version").bytes("body", r.Body).sender(r)
}

// sender adds the field "sender", if the record has one.
func (o object) sender(r client.Record) object {
	if r.Sender != "" {
		o["sender"] = r.Sender
	}
	return o
}

func bodyText(r client.Record) string {
	if r.State == client.RecordRedacted {
		return "(redacted)"
	}
	return quoteValue(r.Body)
}
