package data

import (
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newStream(a *cli.App) *cobra.Command {
	return cli.NewGroup("stream", "Read and write streams of numbered records",
		cli.WithEpoch(newAppend(a)), cli.WithEpoch(newRead(a)), newHead(a), newStreamLast(a), newStreamList(a), cli.WithEpoch(newReplace(a)),
		cli.WithEpoch(newRedact(a)), cli.WithEpoch(newTruncate(a)), newRetain(a), cli.WithEpoch(newStreamDelete(a)), newFanOut(a))
}

func newHead(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "head NAME", Short: "Show the first and the last record number of a stream", Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			h, err := cl.Head(c.Context(), args[0])
			if err != nil {
				return streamError(args[0], err)
			}
			if a.JSON {
				return a.PrintJSON(headJSON(h))
			}
			if !h.Exists {
				return a.Printf("stream %s does not exist; an append creates it\n", cli.Quote([]byte(args[0])))
			}
			rows := [][]string{
				{"FIRST", "LAST", "EPOCH", "LAST VERSION"},
				{cli.U64(h.FloorSeq), cli.U64(h.LastSeq), hex.EncodeToString(h.Epoch), cli.U64(h.LastVersion)},
			}
			if h.Members > 0 {
				rows[0], rows[1] = append(rows[0], "MEMBERS"), append(rows[1], strconv.Itoa(h.Members))
			}
			return a.Table(rows)
		}),
	}
}

func headJSON(h client.Head) cli.Object {
	return cli.Object{
		"exists": h.Exists, "last_seq": h.LastSeq, "floor_seq": h.FloorSeq,
		"epoch": hex.EncodeToString(h.Epoch), "last_version": h.LastVersion,
		"keep_ms": h.Keep.Milliseconds(), "keep_set": h.KeepSet, "members": h.Members,
	}.WithText("last_version")
}

func newTruncate(a *cli.App) *cobra.Command {
	var before uint64
	c := &cobra.Command{
		Use: "truncate NAME --before SEQ", Short: "Delete the oldest records of a stream", Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			if before == 0 {
				return cli.Usagef("records with a smaller number are deleted", "--before is missing")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			floor, err := cli.InEpoch(c, cl, args).Truncate(c.Context(), args[0], before)
			if err != nil {
				return streamError(args[0], err)
			}
			return a.Result(cli.Object{"floor_seq": floor}, "ok, the first record is %d\n", floor)
		},
	}
	c.Flags().Uint64Var(&before, "before", 0, "delete the records with a smaller number")
	return c
}

// streamError adds the stream's name to the message of an error.
func streamError(name string, err error) error {
	return fmt.Errorf("stream %s: %w", cli.Quote([]byte(name)), err)
}
