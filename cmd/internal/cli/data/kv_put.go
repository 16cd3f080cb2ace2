package data

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newPut(a *cli.App, enc *cli.Codec) *cobra.Command {
	var o client.PutOptions
	c := &cobra.Command{
		Use: "put KEY VALUE|-", Short: "Set the value of a key (-: read it from standard input)",
		Args: cli.ArgsBetween(2, 2), PreRunE: refuseVersionZero,
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.Decode("key", args[0])
			if err != nil {
				return err
			}
			value, err := enc.Value(a, args[1], ValueBytesMax)
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			w, err := cl.Put(c.Context(), key, value, o)
			if err != nil {
				return cli.KeyError(key, cli.WriteError(err, o.IfAbsent || o.IfVersion != 0))
			}
			return printWritten(a, w)
		},
	}
	c.Flags().DurationVar(&o.TTL, "ttl", time.Duration(0),
		"time after which the key expires (default: never)")
	c.Flags().BoolVar(&o.IfAbsent, "if-absent", false, "write only if the key does not exist")
	c.Flags().Uint64Var(&o.IfVersion, "if-version", 0, "write only if the key has this version")
	return c
}

// refuseVersionZero refuses --if-version 0, which would make the write unconditional.
func refuseVersionZero(c *cobra.Command, _ []string) error {
	if f := c.Flag("if-version"); f.Changed && f.Value.String() == "0" {
		return cli.Usagef("to write a key only if it does not exist, use vipkv kv put --if-absent",
			"--if-version must be positive")
	}
	return nil
}

func printWritten(a *cli.App, w client.Written) error {
	return a.Result(cli.Object{"version": w.Version, "duplicate": w.Duplicate}.WithText("version"),
		"ok, version %d\n", w.Version)
}
