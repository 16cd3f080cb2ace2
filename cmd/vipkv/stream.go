package main

import (
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

func newStream(a *app) *cobra.Command {
	return newGroup("stream", "Read and write streams of numbered records",
		withEpoch(newAppend(a)), withEpoch(newRead(a)), newHead(a), newStreamLast(a), newStreamList(a), withEpoch(newReplace(a)),
		withEpoch(newRedact(a)), withEpoch(newTruncate(a)), newRetain(a), withEpoch(newStreamDelete(a)), newFanOut(a))
}

func newHead(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "head NAME", Short: "Show the first and the last record number of a stream", Args: argsBetween(1, 1),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			h, err := cl.Head(c.Context(), args[0])
			if err != nil {
				return streamError(args[0], err)
			}
			if a.json {
				return a.printJSON(headJSON(h))
			}
			if !h.Exists {
				return a.printf("stream %s does not exist; an append creates it\n", quote([]byte(args[0])))
			}
			rows := [][]string{
				{"FIRST", "LAST", "EPOCH", "LAST VERSION"},
				{u64(h.FloorSeq), u64(h.LastSeq), hex.EncodeToString(h.Epoch), u64(h.LastVersion)},
			}
			if h.Members > 0 {
				rows[0], rows[1] = append(rows[0], "MEMBERS"), append(rows[1], strconv.Itoa(h.Members))
			}
			return a.table(rows)
		}),
	}
}

func headJSON(h client.Head) object {
	return object{
		"exists": h.Exists, "last_seq": h.LastSeq, "floor_seq": h.FloorSeq,
		"epoch": hex.EncodeToString(h.Epoch), "last_version": h.LastVersion,
		"keep_ms": h.Keep.Milliseconds(), "keep_set": h.KeepSet, "members": h.Members,
	}.withText("last_version")
}

func newTruncate(a *app) *cobra.Command {
	var before uint64
	c := &cobra.Command{
		Use: "truncate NAME --before SEQ", Short: "Delete the oldest records of a stream", Args: argsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if before == 0 {
				return usagef("records with a smaller number are deleted", "--before is missing")
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			floor, err := inEpoch(c, cl, args).Truncate(c.Context(), args[0], before)
			if err != nil {
				return streamError(args[0], err)
			}
			return a.result(object{"floor_seq": floor}, "ok, the first record is %d\n", floor)
		},
	}
	c.Flags().Uint64Var(&before, "before", 0, "delete the records with a smaller number")
	return c
}

// streamError adds the stream's name to the message of an error.
func streamError(name string, err error) error {
	return fmt.Errorf("stream %s: %w", quote([]byte(name)), err)
}

// u64 formats a number in decimal.
func u64(n uint64) string { return strconv.FormatUint(n, 10) }
