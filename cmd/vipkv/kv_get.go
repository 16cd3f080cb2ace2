package main

import (
	"github.com/spf13/cobra"
)

func newGet(a *app, enc *codec) *cobra.Command {
	var raw bool
	var read readFlags
	c := &cobra.Command{
		Use: "get KEY", Short: "Print the value of a key", Args: argsBetween(1, 1),
		Long: "Prints the value and a newline. A value that is not printable text is printed in quotes,\n" +
			"with escapes. --raw prints only the bytes of the value.",
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.decode("key", args[0])
			if err != nil {
				return err
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			a.noteReadTime(read.at)
			a.noteOwnLead(c.Context(), cl, read.at)
			item, err := read.get(c, cl, key)
			if err != nil {
				return keyError(key, err)
			}
			switch {
			case a.json:
				return a.printJSON(itemJSON(item))
			case raw:
				_, err := a.out.Write(item.Value)
				return err
			}
			return a.printf("%s\n", formatValue(item.Value))
		},
	}
	c.Flags().BoolVar(&raw, "raw", false, "print only the bytes of the value")
	read.register(c)
	return c
}
