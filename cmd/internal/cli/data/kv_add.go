package data

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newAdd(a *cli.App, enc *cli.Codec) *cobra.Command {
	var setMax bool
	var o client.NumberOptions
	c := &cobra.Command{
		Use: "add KEY NUMBER", Short: "Add to a whole number", Args: cli.ArgsBetween(2, 2),
		Long: "Adds NUMBER to the value of a key, and prints the result. A key that does not exist\n" +
			"counts as 0. For a negative number, write -- before KEY.\n\n" +
			"With --ttl, a key that has no time to live gets one, so a counter starts again that long\n" +
			"after its first add. With --renew as well, it does so that long after its last add.",
		RunE: func(c *cobra.Command, args []string) error {
			if (c.Flags().Changed("ttl") || o.RenewTTL) && (o.TTL <= 0 || setMax) {
				return cli.Usagef("for example --ttl 1m", "--ttl must be positive, --renew needs it, and --max allows neither")
			}
			key, err := enc.Decode("key", args[0])
			if err != nil {
				return err
			}
			operand, err := strconv.ParseInt(args[1], 10, 64)
			if err != nil {
				return cli.Usagef("NUMBER must fit in a signed 64-bit integer",
					"%q is not a whole number", args[1])
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			change := cl.Add
			if setMax {
				change = cl.SetMax
			}
			n, w, err := change(c.Context(), key, operand, o)
			if err != nil {
				return cli.KeyError(key, err)
			}
			if a.JSON {
				o := cli.Object{"value": n, "version": w.Version, "duplicate": w.Duplicate}.WithText("value", "version")
				return a.PrintJSON(o)
			}
			return a.Printf("%d\n", n)
		},
	}
	c.Flags().BoolVar(&setMax, "max", false, "instead of adding, raise the value to at least NUMBER")
	c.Flags().DurationVar(&o.TTL, "ttl", 0, "time to live for a key that has none, such as 1m")
	c.Flags().BoolVar(&o.RenewTTL, "renew", false, "with --ttl, also replace the time to live that the key has")
	return c
}
