package data

import (
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newAppend(a *cli.App) *cobra.Command {
	var clientIDs []string
	var expect int64
	var o client.AppendOptions
	c := &cobra.Command{
		Use:   "append NAME [BODY|-]...",
		Short: "Append records to a stream",
		Long: "Appends one record for each BODY, atomically. Without BODY, one record is read from\n" +
			"standard input.\n\n" +
			"If --client-id is given, it must be given once for each record. If a record is sent again\n" +
			"with the same client id within 10 minutes, it is not appended twice. --remember extends\n" +
			"that time to up to 7 days; give it with every attempt.",
		Args: cli.ArgsBetween(1, -1),
		RunE: func(c *cobra.Command, args []string) error {
			bodies := args[1:]
			if len(bodies) == 0 {
				bodies = []string{"-"}
			}
			if len(clientIDs) > 0 && len(clientIDs) != len(bodies) {
				return cli.Usagef("give --client-id once for each record",
					"--client-id is given %d times for %d records", len(clientIDs), len(bodies))
			}
			if c.Flags().Changed("remember") && (len(clientIDs) == 0 || o.Remember <= 0) {
				return cli.Usagef("for example --client-id m-17 --remember 7d", "--remember needs --client-id, and 10m to 7d")
			}
			records := make([]client.Record, len(bodies))
			for i, b := range bodies {
				if b == "-" && slices.Contains(bodies[:i], "-") {
					return cli.Usagef("", "only one BODY can be read from standard input")
				}
				body, err := cli.Codec{}.Value(a, b, ValueBytesMax)
				if err != nil {
					return err
				}
				records[i].Body = body
				if len(clientIDs) > 0 {
					records[i].ClientID = clientIDs[i]
				}
			}
			if c.Flags().Changed("expect-last-seq") {
				if expect < 0 {
					return cli.Usagef("0 means that the stream does not exist", "--expect-last-seq is negative")
				}
				last := uint64(expect)
				o.ExpectLastSeq = &last
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			res, err := cli.InEpoch(c, cl, args).Append(c.Context(), args[0], records, o)
			if err != nil {
				return streamError(args[0], cli.WriteError(err, o.ExpectLastSeq != nil))
			}
			return a.Result(appendedJSON(res), "%s\n", appendedText(res))
		},
	}
	c.Flags().StringArrayVar(&clientIDs, "client-id", nil,
		"client id of a record; give one for each record")
	c.Flags().Int64Var(&expect, "expect-last-seq", 0,
		"append only if the stream's last record has this number")
	c.Flags().DurationVar(&o.Remember, "remember", 0, "recognise the client ids for this long, from 10m to 7d")
	return c
}

func appendedJSON(res client.Appended) cli.Object {
	return cli.Object{
		"first_seq": res.FirstSeq, "last_seq": res.LastSeq, "duplicate": res.Duplicate,
		"epoch": hex.EncodeToString(res.Epoch), "version": res.Version,
	}.WithText("version")
}

func appendedText(res client.Appended) string {
	if res.Duplicate {
		return fmt.Sprintf("appended before: %d to %d", res.FirstSeq, res.LastSeq)
	}
	return fmt.Sprintf("ok, %d to %d", res.FirstSeq, res.LastSeq)
}
