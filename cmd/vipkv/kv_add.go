package main

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

func newAdd(a *app, enc *codec) *cobra.Command {
	var setMax bool
	c := &cobra.Command{
		Use: "add KEY NUMBER", Short: "Add to a whole number", Args: argsBetween(2, 2),
		Long: "Adds NUMBER to the value of a key, and prints the result. A key that does not exist\n" +
			"counts as 0. For a negative number, write -- before KEY.",
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.decode("key", args[0])
			if err != nil {
				return err
			}
			operand, err := strconv.ParseInt(args[1], 10, 64)
			if err != nil {
				return usagef("NUMBER must fit in a signed 64-bit integer",
					"%q is not a whole number", args[1])
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			change := cl.Add
			if setMax {
				change = cl.SetMax
			}
			n, w, err := change(c.Context(), key, operand, client.NumberOptions{})
			if err != nil {
				return keyError(key, err)
			}
			if a.json {
				o := object{"value": n, "version": w.Version, "duplicate": w.Duplicate}.withText("value", "version")
				return a.printJSON(o)
			}
			return a.printf("%d\n", n)
		},
	}
	c.Flags().BoolVar(&setMax, "max", false, "instead of adding, raise the value to at least NUMBER")
	return c
}
