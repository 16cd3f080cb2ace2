package data

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

func newStreamLast(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "last NAME...", Short: "Print the newest record of each of up to 1,000 streams", Args: cli.ArgsBetween(1, -1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, names []string) error {
			found, err := cl.LastRecords(c.Context(), names)
			if err != nil {
				return err
			}
			list, rows := []cli.Object{}, [][]string{{"STREAM", "SEQ", "APPENDED", "BODY"}}
			for i, last := range found {
				o := cli.Object{"head": headJSON(last.Head), "record": nil}.Bytes("stream", []byte(names[i]))
				row := []string{cli.Quote([]byte(names[i])), "-", "-", "(no records)"}
				if r := last.Record; r != nil {
					o["record"] = recordJSON(*r)
					row[1], row[2], row[3] = cli.U64(r.Seq), cli.TimeText(r.Time().UnixMilli()), bodyText(*r)
				}
				list, rows = append(list, o), append(rows, row)
			}
			return a.ResultTable(cli.Object{"streams": list}, rows)
		}),
	}
}
