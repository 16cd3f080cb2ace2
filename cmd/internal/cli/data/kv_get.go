package data

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func newGet(a *cli.App, enc *cli.Codec) *cobra.Command {
	var raw bool
	var read readFlags
	c := &cobra.Command{
		Use: "get KEY", Short: "Print the value of a key", Args: cli.ArgsBetween(1, 1),
		Long: "Prints the value and a newline. A value that is not printable text is printed in quotes,\n" +
			"with escapes. --raw prints only the bytes of the value.",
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
			a.NoteReadTime(read.at)
			a.NoteOwnLead(c.Context(), cl, read.at)
			item, err := read.get(c, cl, key)
			if err != nil {
				return cli.KeyError(key, err)
			}
			switch {
			case a.JSON:
				return a.PrintJSON(itemJSON(item))
			case raw:
				_, err := a.Out.Write(item.Value)
				return err
			}
			return a.Printf("%s\n", cli.FormatValue(item.Value))
		},
	}
	c.Flags().BoolVar(&raw, "raw", false, "print only the bytes of the value")
	read.register(c)
	return c
}
