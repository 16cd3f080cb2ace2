package data

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

const ValueBytesMax = 1 << 20 // maximum size of a value or a record, in bytes

func newKV(a *cli.App) *cobra.Command {
	var enc cli.Codec
	c := cli.NewGroup("kv", "Read and write keys",
		newGet(a, &enc), newPut(a, &enc), newDel(a, &enc), newAdd(a, &enc),
		newScan(a, &enc), newCommit(a), newDelRange(a, &enc), newBarrier(a))
	c.PersistentFlags().BoolVar(&enc.Hex, "hex", false,
		"keys and values in the arguments are hexadecimal")
	return c
}
