package main

import (
	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

func newStreamLast(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "last NAME...", Short: "Print the newest record of each of up to 1,000 streams", Args: argsBetween(1, -1),
		RunE: a.withClient(func(c *cobra.Command, cl *client.Client, names []string) error {
			found, err := cl.LastRecords(c.Context(), names)
			if err != nil {
				return err
			}
			list, rows := []object{}, [][]string{{"STREAM", "SEQ", "APPENDED", "BODY"}}
			for i, last := range found {
				o := object{"head": headJSON(last.Head), "record": nil}.bytes("stream", []byte(names[i]))
				row := []string{quote([]byte(names[i])), "-", "-", "(no records)"}
				if r := last.Record; r != nil {
					o["record"] = recordJSON(*r)
					row[1], row[2], row[3] = u64(r.Seq), timeText(r.Time().UnixMilli()), bodyText(*r)
				}
				list, rows = append(list, o), append(rows, row)
			}
			return a.resultTable(object{"streams": list}, rows)
		}),
	}
}
