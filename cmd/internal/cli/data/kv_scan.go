package data

import (
	"bufio"
	"encoding/json"
	"iter"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newScan(a *cli.App, enc *cli.Codec) *cobra.Command {
	var prefix, start, end string
	var o client.ScanOptions
	var read readFlags
	c := &cobra.Command{
		Use: "scan [PREFIX]", Aliases: []string{"list"}, Short: "List keys and values in key order", Args: prefixArgument(&prefix),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := scanBounds(&o, enc, prefix, start, end); err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			a.NoteReadTime(read.at)
			a.NoteOwnLead(c.Context(), cl, read.at)
			shown, limit := 0, o.Limit
			if !c.Flags().Changed("limit") {
				o.Limit++ // one more key shows whether the default limit hides keys
			}
			items := notingUnmatched(a, prefix, read.scan(c, cl, o))
			if a.JSON {
				return scanJSON(a, items, limit)
			}
			rows := [][]string{{"KEY", "VERSION", "VALUE"}}
			for item, err := range items {
				if err != nil {
					return err
				}
				if shown++; limit > 0 && shown > limit {
					defer a.NoteMore("keys")
					break
				}
				if len(rows) > 1000 { // print 1000 rows at a time, to bound memory
					if err := a.Table(rows); err != nil {
						return err
					}
					rows = rows[:1]
				}
				rows = append(rows, []string{cli.Quote(item.Key), cli.U64(item.Version), cli.ValueCell(item.Value)})
			}
			return a.Table(rows)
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
			return cli.ArgsBetween(0, 1)(c, args)
		}
		if c.Flags().Changed("prefix") {
			return cli.Usagef("usage: "+c.UseLine(), "give the prefix either as an argument or with --prefix")
		}
		*prefix = args[0]
		return nil
	}
}

// scanBounds sets o.Start and o.End from the flags --prefix, --start and --end. It also validates o.Limit.
func scanBounds(o *client.ScanOptions, enc *cli.Codec, prefix, start, end string) error {
	if prefix != "" && (start != "" || end != "") {
		return cli.Usagef("", "--prefix cannot be combined with --start or --end")
	}
	if o.Limit < 0 {
		return cli.Usagef("0 means all", "--limit is negative")
	}
	var err error
	if prefix != "" {
		if o.Start, err = enc.Decode("prefix", prefix); err != nil {
			return err
		}
		o.End = client.PrefixEnd(o.Start)
		return nil
	}
	if o.Start, err = enc.Decode("start", start); err != nil {
		return err
	}
	o.End, err = enc.Decode("end", end)
	return err
}

// scanJSON prints the items as one JSON document. It writes each item as it arrives, so that memory stays bounded. It
// stops after limit items, unless limit is 0.
func scanJSON(a *cli.App, items iter.Seq2[client.Item, error], limit int) error {
	w := bufio.NewWriter(a.Out)
	w.WriteString(`{"items":[`) // a failed write is reported by Flush
	separator, shown := "", 0
	for item, err := range items {
		if err != nil {
			return err
		}
		if shown++; limit > 0 && shown > limit {
			defer a.NoteMore("keys")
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
