package main

import (
	"github.com/spf13/cobra"
)

const valueBytesMax = 1 << 20 // maximum size of a value or a record, in bytes

func newKV(a *app) *cobra.Command {
	var enc codec
	c := newGroup("kv", "Read and write keys",
		newGet(a, &enc), newPut(a, &enc), newDel(a, &enc), newAdd(a, &enc),
		newScan(a, &enc), newCommit(a), newDelRange(a, &enc), newBarrier(a))
	c.PersistentFlags().BoolVar(&enc.hex, "hex", false,
		"keys and values in the arguments are hexadecimal")
	return c
}
