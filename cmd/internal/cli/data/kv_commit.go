package data

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
)

const commitFileBytesMax = 32 << 20 // enough for 16 MiB of data in base64, plus the JSON syntax

const commitHelp = `Changes keys and appends to streams atomically, if all conditions hold. FILE
(or - for standard input) contains a JSON document such as:

  {"conditions": [{"key": "a", "version": 0}],
   "mutations":  [{"key": "a", "value": "1", "ttl_ms": 0}, {"key": "b", "delete": true}],
   "appends":    [{"stream": "s", "records": [{"body": "hello", "client_id": "m1"}]}]}

A condition requires that the key has the given version. Version 0 means that the key must not
exist. Any number may be written as a string of digits. Do that for a version that passes through
jq or JavaScript, which round it: --json prints the string as "version_text".

A value written with "ttl_ms" expires after that many milliseconds. Instead of "value", a
mutation may have "add": N or "set_max": N, if the key holds a whole number. "add" adds N to
the number, and "set_max" raises the number to at least N.

An append with "expect_last_seq": N requires that the stream's last record has the number N.

To give a key, value or body in base64, add the field "key_encoding", "value_encoding" or
"body_encoding" with the value "base64". Unknown fields, repeated fields and null are errors.`

func newCommit(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "commit FILE|-", Short: "Change several keys atomically", Long: commitHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			in := a.In
			if args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			b, err := io.ReadAll(io.LimitReader(in, commitFileBytesMax+1))
			if err != nil {
				return fmt.Errorf("read %s: %w", args[0], err)
			}
			t, err := parseCommit(b)
			if err != nil {
				return &cli.Error{Code: cli.ExitUsage, Hint: "vipkv kv commit --help shows the format", Err: fmt.Errorf("%s: %w", cli.InputName(args[0]), err)}
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			t.Progress = commitProgress(a)
			w, err := cl.Commit(c.Context(), t)
			if err != nil {
				expects := slices.ContainsFunc(t.Appends, func(a client.Append) bool { return a.ExpectLastSeq != nil })
				return cli.WriteError(err, expects || len(t.Conditions) > 0)
			}
			return printCommit(a, w, t.Appends)
		},
	}
}

func commitJSON(w client.Written, appends []client.Append) cli.Object {
	out, list := cli.Object{"version": w.Version, "duplicate": w.Duplicate}.WithText("version"), []cli.Object(nil)
	for i, done := range w.Appended {
		list = append(list, appendedJSON(done).Bytes("stream", []byte(appends[i].Stream)))
	}
	if list != nil {
		out["appended"] = list
	}
	return out
}

func printCommit(a *cli.App, w client.Written, appends []client.Append) error {
	if a.JSON {
		return a.PrintJSON(commitJSON(w, appends))
	}
	return errors.Join(printWritten(a, w), printAppended(a, w, appends))
}

// printAppended prints the sequence numbers assigned to the records that a transaction appended.
func printAppended(a *cli.App, w client.Written, appends []client.Append) (err error) {
	for i := 0; i < len(w.Appended) && err == nil; i++ {
		err = a.Printf("stream %s: %s\n", cli.Quote([]byte(appends[i].Stream)), appendedText(w.Appended[i]))
	}
	return err
}

// commitProgress returns a callback for Transaction.Progress. The client calls it about ten times a second, and it
// prints every tenth report to standard error. With --json it prints nothing.
func commitProgress(a *cli.App) func(client.Progress) {
	reports := 0
	return func(p client.Progress) {
		if reports++; reports%10 == 0 && !a.JSON {
			a.Note(fmt.Sprintf("%d keys: %d prepared, %d committed", p.Total, p.Prepared, p.Committed))
		}
	}
}
