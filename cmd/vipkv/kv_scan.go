package main

import (
	"bufio"
	"encoding/json"
	"iter"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

func newScan(a *app, enc *codec) *cobra.Command {
	var prefix, start, end string
	var o client.ScanOptions
	var read readFlags
	c := &cobra.Command{
		Use: "scan [PREFIX]", Aliases: []string{"list"}, Short: "List keys and values in key order", Args: prefixArgument(&prefix),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := scanBounds(&o, enc, prefix, start, end); err != nil {
				return err
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			a.noteReadTime(read.at)
			a.noteOwnLead(c.Context(), cl, read.at)
			shown, limit := 0, o.Limit
			if !c.Flags().Changed("limit") {
				o.Limit++ // one more key shows whether the default limit hides keys
			}
			items := a.notingUnmatched(prefix, read.scan(c, cl, o))
			if a.json {
				return a.scanJSON(items, limit)
			}
			rows := [][]string{{"KEY", "VERSION", "VALUE"}}
			for item, err := range items {
				if err != nil {
					return err
				}
				if shown++; limit > 0 && shown > limit {
					defer a.noteMore("keys")
					break
				}
				if len(rows) > 1000 { // print 1000 rows at a time, to bound memory
					if err := a.table(rows); err != nil {
						return err
					}
					rows = rows[:1]
				}
				rows = append(rows, []string{quote(item.Key), u64(item.Version), valueCell(item.Value)})
			}
			return a.table(rows)
		},
	}
	read.register(c)
	f := c.Flags()
	f.Var(prefixFlag(&prefix), "prefix", "list keys with this prefix")
	f.StringVar(&start, "start", "", "first key to list")
	f.StringVar(&end, "end", "", "list only keys before this key")
	f.IntVar(&o.Limit, "limit", 100, "maximum number of keys; 0: no limit")
	f.BoolVar(&o.Reverse, "reverse", false, "list the last key first")
	f.BoolVar(&o.KeysOnly, "keys-only", false, "list keys without values")
	return c
}

// prefixArgument returns a validator for a command whose optional argument means the same as its flag --prefix.
func prefixArgument(prefix *string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != 1 {
			return argsBetween(0, 1)(c, args)
		}
		if c.Flags().Changed("prefix") {
			return usagef("usage: "+c.UseLine(), "give the prefix either as an argument or with --prefix")
		}
		*prefix = args[0]
		return nil
	}
}

// scanBounds sets o.Start and o.End from the flags --prefix, --start and --end. It also validates o.Limit.
func scanBounds(o *client.ScanOptions, enc *codec, prefix, start, end string) error {
	if prefix != "" && (start != "" || end != "") {
		return usagef("", "--prefix cannot be combined with --start or --end")
	}
	if o.Limit < 0 {
		return usagef("0 means all", "--limit is negative")
	}
	var err error
	if prefix != "" {
		if o.Start, err = enc.decode("prefix", prefix); err != nil {
			return err
		}
		o.End = client.PrefixEnd(o.Start)
		return nil
	}
	if o.Start, err = enc.decode("start", start); err != nil {
		return err
	}
	o.End, err = enc.decode("end", end)
	return err
}

// scanJSON prints the items as one JSON document. It writes each item as it arrives, so that memory stays bounded. It
// stops after limit items, unless limit is 0.
func (a *app) scanJSON(items iter.Seq2[client.Item, error], limit int) error {
	w := bufio.NewWriter(a.out)
	w.WriteString(`{"items":[`) // a failed write is reported by Flush
	separator, shown := "", 0
	for item, err := range items {
		if err != nil {
			return err
		}
		if shown++; limit > 0 && shown > limit {
			defer a.noteMore("keys")
			break
		}
		b, err := json.Marshal(itemJSON(item))
		if err != nil {
			return err
		}
		w.WriteString(separator)
		w.Write(b)
		separator = ",\n"
	}
	w.WriteString("]}\n")
	return w.Flush()
}
