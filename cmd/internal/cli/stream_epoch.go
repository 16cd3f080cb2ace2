package cli

import (
	"encoding/hex"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const expectEpoch = "expect-epoch"

// epochFlag is the value of --expect-epoch.
type epochFlag []byte

func (f *epochFlag) String() string { return hex.EncodeToString(*f) }
func (f *epochFlag) Type() string   { return "epoch" }

func (f *epochFlag) Set(text string) (err error) {
	if *f, err = hex.DecodeString(text); err != nil || len(*f) != branch.EpochBytes {
		return errors.New("an epoch has 32 hexadecimal digits, as vipkv stream head shows it")
	}
	return nil
}

// WithEpoch adds --expect-epoch to a command whose first argument names a stream.
func WithEpoch(c *cobra.Command) *cobra.Command {
	c.Flags().Var(new(epochFlag), expectEpoch, "fail unless the stream still has this epoch, in which its numbers were read")
	return c
}

// InEpoch applies --expect-epoch to a client, if the command has that flag.
func InEpoch(c *cobra.Command, cl *client.Client, args []string) *client.Client {
	if f := c.Flags().Lookup(expectEpoch); f != nil {
		return cl.InEpoch(args[0], *f.Value.(*epochFlag))
	}
	return cl
}

// IsOtherEpoch reports whether err refuses numbers that may name other records by now.
func IsOtherEpoch(err error) bool {
	conflict, ok := errors.AsType[*rpcerr.StreamConflictError](err)
	return ok && strings.Contains(conflict.Reason, "epoch")
}
