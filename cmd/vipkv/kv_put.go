package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

func newPut(a *app, enc *codec) *cobra.Command {
	var o client.PutOptions
	c := &cobra.Command{
		Use: "put KEY VALUE|-", Short: "Set the value of a key (-: read it from standard input)",
		Args: argsBetween(2, 2), PreRunE: refuseVersionZero,
		RunE: func(c *cobra.Command, args []string) error {
			key, err := enc.decode("key", args[0])
			if err != nil {
				return err
			}
			value, err := enc.value(a, args[1], valueBytesMax)
			if err != nil {
				return err
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			w, err := cl.Put(c.Context(), key, value, o)
			if err != nil {
				return keyError(key, writeError(err, o.IfAbsent || o.IfVersion != 0))
			}
			return a.printWritten(w)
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
		return usagef("to write a key only if it does not exist, use vipkv kv put --if-absent",
			"--if-version must be positive")
	}
	return nil
}

func (a *app) printWritten(w client.Written) error {
	return a.result(object{"version": w.Version, "duplicate": w.Duplicate}.withText("version"),
		"ok, version %d\n", w.Version)
}

// keyError adds the key to the message of an error.
func keyError(key []byte, err error) error {
	return fmt.Errorf("key %s: %w", quote(key), err)
}
