package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

const txnHelp = `Runs the steps as one transaction: all of its writes take effect, or none.
If another client changes data that the steps have read, the steps run again. Each argument is
a step. With the single argument "-", the steps are read from standard input, one per line, as
in "vipkv txn - <FILE". There, lines that begin with # are comments. After two conflicts, or
with more than eight "lock" steps, other writers of the data wait for the transaction.

  get KEY              print the value of a key; if it does not exist, the transaction fails
  scan PREFIX          print all keys that begin with PREFIX
  put KEY VALUE        the value is the rest of the line
  add KEY NUMBER       add to a value that is a whole number; a missing key counts as 0
  check KEY = VALUE    fail with exit code 4 unless the key has this value; also !=
  check KEY >= NUMBER  the same for whole numbers, also with <, <= and >; a missing key counts as 0
  check KEY exists     the same for the key's presence; also "absent"
  delete KEY
  delete-prefix PREFIX delete all keys that begin with PREFIX, at most 100,000
  append STREAM BODY   append a record; the body is the rest of the line
  send NAME USER BODY  send a message to a conversation as its member USER
  add-member NAME USER...
  remove-member NAME USER...
  lock KEY             wait for other transactions that lock KEY; runs before all other steps
  commit               optional, as the last step
  abort                end without writing anything

If a key contains spaces, tabs or quotes, write all of it in double quotes, as in Go.

The steps send, add-member and remove-member take the options of "vipkv conversation send", "add"
and "remove", except --user, --message and --expect-epoch. A send also takes --if-version. Write
options before NAME. Members change before a message is sent, whatever the order of the steps.
A transaction can send one message to each conversation, and a new conversation needs one.

After exit code 7 the transaction may have taken effect, and running it again may repeat it. To
retry safely, begin with "check MARKER absent" and "put MARKER 1", with a key of your own for each
transaction. If that check fails in a retry, an earlier attempt has succeeded.

This example moves 5 from one account to another, unless the first has too little:

  vipkv txn "check account/1 >= 5" "add account/1 -5" "add account/2 5" "scan account/"

This example sends a message only if its sender is not banned, and the next one bans a member:

  vipkv txn "check ban/ada absent" "send --keep-cursor --label gift room/1 ada a rose for you"
  vipkv txn "put ban/bob spam" "remove-member room/1 bob"`

const (
	TxnStepsMax       = 100_000
	txnScriptBytesMax = 20 << 20 // bytes of all steps
	txnItemsMax       = 10_000   // a scan fails if the steps have read more items in total
)

// TxnStep is one step of a transaction, as described in txnHelp.
type TxnStep struct {
	Verb  string // the first word, such as "get"
	Key   []byte // the key, prefix or stream
	value string
	Delta int64    // the number to add, for the verb "add"
	check txnCheck // for the verb "check"

	send    *client.Send       // for the verb "send"
	members *client.SetMembers // for the verbs "add-member" and "remove-member"
}

// errAborted is returned by the step "abort", so that the transaction does not commit.
var errAborted = errors.New("aborted")

func newTxn(a *cli.App) *cobra.Command {
	var o client.TxnOptions
	cmd := &cobra.Command{
		Use: "txn STEP...|-", Short: "Run several steps as one transaction", Long: txnHelp,
		Args: cli.ArgsBetween(1, TxnStepsMax),
		RunE: func(c *cobra.Command, args []string) error {
			steps, err := txnSteps(a, args)
			if err != nil {
				return &cli.Error{Code: cli.ExitUsage, Hint: "vipkv txn --help lists the steps", Err: err}
			}
			for _, s := range steps {
				if s.Verb == "lock" {
					o.Lock = append(o.Lock, s.Key)
				}
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			var seen []client.Item
			var appends []client.Append
			var writes conversationWrites
			written, err := cl.TxnWith(c.Context(), o, func(tx *client.Tx) (err error) {
				tx.Progress = commitProgress(a)
				seen, err = RunSteps(c.Context(), tx, steps)
				appends, writes = tx.Appends, conversationWrites{tx.Sends, tx.MemberChanges}
				return err
			})
			if err != nil && !errors.Is(err, errAborted) {
				return writes.explain(err)
			}
			if err != nil {
				defer a.Note("aborted: nothing was written")
			}
			return printTxn(a, written, seen, appends, writes)
		},
	}
	cmd.Flags().BoolVar(&o.Snapshot, "snapshot", false,
		"use snapshot isolation: retry only if another client changes a key that the steps write")
	return cmd
}

// txnSteps parses the steps in args, or those on standard input if the only argument is "-".
func txnSteps(a *cli.App, args []string) (steps []TxnStep, err error) {
	fromInput := len(args) == 1 && args[0] == "-"
	unit := "step"
	if fromInput {
		unit = "line"
		b, err := io.ReadAll(io.LimitReader(a.In, txnScriptBytesMax+1))
		if err != nil {
			return nil, fmt.Errorf("read the steps: %w", err)
		}
		if len(b) > txnScriptBytesMax {
			return nil, fmt.Errorf("the steps are longer than %s", cli.Size(txnScriptBytesMax))
		}
		if b, err = input.Text(b); err != nil {
			return nil, fmt.Errorf("standard input: %w", err)
		}
		if i := bytes.IndexByte(b, '\r'); i >= 0 {
			return nil, fmt.Errorf("line %d: the script contains a CR that is not followed by LF", input.LineAt(b, i))
		}
		args = strings.Split(string(b), "\n")
	}
	for i, line := range args {
		// Skip blank lines and comments only in scripts. An empty argument is an error: it may be an unset variable.
		if text := strings.TrimSpace(line); fromInput && (text == "" || text[0] == '#') {
			continue
		}
		step, err := parseStep(strings.TrimLeft(line, " \t"))
		if n := len(steps); n > 0 && steps[n-1].Verb == "commit" {
			err = errors.New("commit must be the last step")
		}
		if err != nil {
			return nil, fmt.Errorf("%s %d, %.80q: %w", unit, i+1, line, err)
		}
		if steps = append(steps, step); len(steps) > TxnStepsMax {
			return nil, fmt.Errorf("more than %d steps", TxnStepsMax)
		}
	}
	if len(steps) == 0 {
		return nil, fmt.Errorf("0 steps; there must be 1 to %d", TxnStepsMax)
	}
	return steps, nil
}

func parseStep(line string) (s TxnStep, err error) {
	if line == "" {
		return s, errors.New("the step is empty")
	}
	if strings.ContainsAny(line, "\r\n") {
		return s, errors.New(`the step contains a line break; use "vipkv txn - <FILE" for a script, ` +
			`or "vipkv kv commit" for a value of several lines`)
	}
	var rest string
	s.Verb, rest, _ = strings.Cut(line, " ")
	switch s.Verb {
	case "send":
		s.send, err = parseSend(rest)
		return s, err
	case "add-member", "remove-member":
		s.members, err = parseMemberChange(rest, s.Verb == "add-member")
		return s, err
	}
	hasKey := rest != ""
	key, rest, err := cutKey(rest)
	if err != nil {
		return s, err
	}
	value, hasValue := strings.CutPrefix(rest, " ")
	if !hasValue && value != "" {
		return s, errors.New("a space must follow the closing quote of a key")
	}
	s.Key, s.value = []byte(key), value
	switch s.Verb {
	case "abort", "commit":
		if hasKey {
			err = fmt.Errorf("%s takes no arguments", s.Verb)
		}
	case "get", "delete", "delete-prefix", "scan", "lock":
		if !hasKey || hasValue {
			err = fmt.Errorf("%s takes one key", s.Verb)
		}
	case "check":
		s.check, err = parseCheck(value)
	case "append":
		if !hasKey || !hasValue {
			err = errors.New("append takes a stream and a body")
		}
	case "put", "add":
		if !hasKey || !hasValue {
			err = fmt.Errorf("%s takes a key and a value", s.Verb)
		} else if s.Verb == "add" {
			if s.Delta, err = strconv.ParseInt(value, 10, 64); err != nil {
				err = errors.New("add takes a whole number that fits into 64 bits")
			}
		}
	default:
		err = errors.New("unknown step")
	}
	return s, err
}

// cutKey returns the key at the start of text, and the text after it. The key is either a quoted Go string or
// everything up to the first space.
func cutKey(text string) (key, rest string, err error) {
	if !strings.HasPrefix(text, `"`) && !strings.HasPrefix(text, "`") {
		key, _, _ = strings.Cut(text, " ")
		if strings.ContainsAny(key, "\"'`\t") {
			return "", "", errors.New("a key with a quote or a tab must be in double quotes as a whole")
		}
		return key, text[len(key):], nil
	}
	quoted, err := strconv.QuotedPrefix(text)
	// Unquote would silently replace bytes that are not UTF-8.
	if err != nil || !utf8.ValidString(quoted) {
		return "", "", errors.New("the quoted key is not a valid Go string; check its closing quote " +
			`and its backslashes, and write bytes that are not UTF-8 as \xNN`)
	}
	key, err = strconv.Unquote(quoted)
	return key, text[len(quoted):], err
}

// RunSteps runs the steps in tx, and returns the items that the steps "get" and "scan" have read.
func RunSteps(ctx context.Context, tx *client.Tx, steps []TxnStep) (seen []client.Item, err error) {
	for _, s := range steps {
		switch s.Verb {
		case "abort":
			return seen, errAborted
		case "put":
			tx.Put(s.Key, []byte(s.value))
		case "delete":
			tx.Delete(s.Key)
		case "append":
			tx.Append(string(s.Key), client.Record{Body: []byte(s.value)})
		case "send":
			tx.Send(s.send.Stream, s.send.User, s.send.Record, s.send.Options, s.send.Conditions...)
		case "add-member", "remove-member":
			setMembers(tx, s.members)
		case "delete-prefix":
			if err := tx.DeleteRange(ctx, s.Key, client.PrefixEnd(s.Key)); err != nil {
				return nil, err
			}
		case "get":
			item, err := tx.Get(ctx, s.Key)
			if err != nil {
				return nil, cli.KeyError(s.Key, err)
			}
			seen = append(seen, item)
		case "check":
			if err := s.check.run(ctx, tx, s.Key); err != nil {
				return nil, err
			}
		case "add":
			tx.Add(s.Key, s.Delta)
			// Read the key back to detect a value that is not a number. The commit would detect it too, but its error
			// would not name the key.
			if _, err := tx.Get(ctx, s.Key); err != nil {
				return nil, cli.KeyError(s.Key, err)
			}
		case "scan":
			for item, err := range tx.Scan(ctx, s.Key, client.PrefixEnd(s.Key)) {
				if err != nil {
					return nil, err
				}
				if seen = append(seen, item); len(seen) > txnItemsMax {
					return nil, fmt.Errorf("the steps read more than %d keys", txnItemsMax)
				}
			}
		}
	}
	return seen, nil
}

func printTxn(a *cli.App, w client.Written, seen []client.Item, appends []client.Append, writes conversationWrites) error {
	if a.JSON {
		items := make([]cli.Object, len(seen))
		for i, item := range seen {
			items[i] = cli.Object{}.Bytes("key", item.Key).Bytes("value", item.Value)
		}
		out := commitJSON(w, appends)
		out["items"] = items
		writes.addJSON(out, w)
		return a.PrintJSON(out)
	}
	if len(seen) == 0 && w.Version != 0 {
		return errors.Join(printCommit(a, w, appends), writes.print(a, w))
	}
	rows := [][]string{{"KEY", "VALUE"}}
	for _, item := range seen {
		rows = append(rows, []string{cli.Quote(item.Key), cli.Quote(item.Value)})
	}
	return errors.Join(a.Table(rows), printAppended(a, w, appends), writes.print(a, w))
}
