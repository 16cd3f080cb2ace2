package data

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

const fanOutHelp = `Appends one record to each of up to 10,000 streams. If BODY is "-", it is
read from standard input. Each append succeeds or fails independently, and the output has the
outcome of each. The exit code is 0 only if all have succeeded.

With --client-id, the command can be repeated within 10 minutes: streams that already have the
record do not get it again.

  vipkv stream fan-out "room/1 17" inbox/ada inbox/bob --client-id room/1/17`

func newFanOut(a *cli.App) *cobra.Command {
	var record client.Record
	c := &cobra.Command{
		Use: "fan-out BODY|- NAME...", Short: "Append one record to many streams", Long: fanOutHelp,
		Args: cli.ArgsBetween(2, -1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if record.Body, err = (cli.Codec{}).Value(a, args[0], ValueBytesMax); err != nil {
				return err
			}
			names := args[1:]
			if n := len(names) * len(record.Body); n > fanOutBytesMax {
				return cli.Usagef("name fewer streams at a time", "the records total %s, but the limit is %s",
					cli.Size(uint64(n)), cli.Size(fanOutBytesMax))
			}
			appends := make([]client.Append, len(names))
			for i, name := range names {
				appends[i] = client.Append{Stream: name, Records: []client.Record{record}}
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			outcomes, err := cl.BatchAppend(c.Context(), appends, client.BatchAppendOptions{})
			return errors.Join(err, printOutcomes(a, names, outcomes))
		},
	}
	c.Flags().StringVar(&record.ClientID, "client-id", "", "client id of the record")
	return c
}

// fanOutBytesMax is the cluster's limit on the size of a BatchAppend. The command checks the limit itself, to avoid
// encoding gigabytes that the cluster would refuse anyway.
const fanOutBytesMax = 4 << 20

func printOutcomes(a *cli.App, names []string, outcomes []client.AppendOutcome) error {
	rows, list := [][]string{{"STREAM", "OUTCOME"}}, []cli.Object{}
	for i, o := range outcomes {
		line, fields := appendedText(o.Appended), appendedJSON(o.Appended)
		if o.Err != nil {
			code, _ := cli.Explain(o.Err)
			line = o.Err.Error()
			fields = cli.Object{"error": cli.Object{"code": cli.ExitCodes()[code].Name, "message": line}}
		}
		rows = append(rows, []string{cli.Quote([]byte(names[i])), line})
		list = append(list, fields.Bytes("stream", []byte(names[i])))
	}
	return a.ResultTable(cli.Object{"outcomes": list}, rows)
}
