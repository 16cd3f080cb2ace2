package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/client"
)

const fanOutHelp = `Appends one record to each of up to 10,000 streams. If BODY is "-", it is
read from standard input. Each append succeeds or fails independently, and the output has the
outcome of each. The exit code is 0 only if all have succeeded.

With --client-id, the command can be repeated within 10 minutes: streams that already have the
record do not get it again.

  vipkv stream fan-out "room/1 17" inbox/ada inbox/bob --client-id room/1/17`

func newFanOut(a *app) *cobra.Command {
	var record client.Record
	c := &cobra.Command{
		Use: "fan-out BODY|- NAME...", Short: "Append one record to many streams", Long: fanOutHelp,
		Args: argsBetween(2, -1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if record.Body, err = (codec{}).value(a, args[0], valueBytesMax); err != nil {
				return err
			}
			names := args[1:]
			if n := len(names) * len(record.Body); n > fanOutBytesMax {
				return usagef("name fewer streams at a time", "the records total %s, but the limit is %s",
					size(uint64(n)), size(fanOutBytesMax))
			}
			appends := make([]client.Append, len(names))
			for i, name := range names {
				appends[i] = client.Append{Stream: name, Records: []client.Record{record}}
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			outcomes, err := cl.BatchAppend(c.Context(), appends, client.BatchAppendOptions{})
			return errors.Join(err, a.printOutcomes(names, outcomes))
		},
	}
	c.Flags().StringVar(&record.ClientID, "client-id", "", "client id of the record")
	return c
}

// fanOutBytesMax is the cluster's limit on the size of a BatchAppend. The command checks the limit itself, to avoid
// encoding gigabytes that the cluster would refuse anyway.
const fanOutBytesMax = 4 << 20

func (a *app) printOutcomes(names []string, outcomes []client.AppendOutcome) error {
	rows, list := [][]string{{"STREAM", "OUTCOME"}}, []object{}
	for i, o := range outcomes {
		line, fields := appendedText(o.Appended), appendedJSON(o.Appended)
		if o.Err != nil {
			code, _ := explain(o.Err)
			line = o.Err.Error()
			fields = object{"error": object{"code": exitCodes()[code].name, "message": line}}
		}
		rows = append(rows, []string{quote([]byte(names[i])), line})
		list = append(list, fields.bytes("stream", []byte(names[i])))
	}
	return a.resultTable(object{"outcomes": list}, rows)
}
