package data

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
)

// watchFlags are the flags of `vipkv watch`.
type watchFlags struct {
	client.WatchOptions
	enc                    cli.Codec
	streams, exact, tokens bool
	members, readCursors   bool
	annotations            bool
	prefix, token          string
	consumeFlags
}

func newWatch(a *cli.App) *cobra.Command {
	var w watchFlags
	c := &cobra.Command{
		Use: "watch [PREFIX]", Short: "Print the changes of keys or streams as they happen", Args: cli.ArgsBetween(0, 1),
		Long: "Prints the changes of the keys that begin with PREFIX, one to a line, until it is interrupted.\n" +
			"It reconnects by itself. With --json, each line is one JSON object.\n\n" +
			"With --cursor, the watch is a durable consumer: its position is kept in that key, and the next run\n" +
			"continues there. The cluster keeps its changes for 24 hours, or for --hold. `vipkv consumer list`\n" +
			"shows its lag.\n\n" +
			"With --exec, each batch of changes goes to the standard input of a shell command, as lines of JSON.\n" +
			"The cursor advances when the command succeeds, so each change arrives at least once. A command that\n" +
			"fails is run again with the same changes, after a pause of up to 30 s. After --attempts failures,\n" +
			"the batch is halved until one change is left. If that fails as often, the watch ends, unless\n" +
			"--skip-failed or --dead-letter is given.",
		Example: "  vipkv watch users/\n  vipkv watch --streams rooms/ --initial-state --json\n" +
			"  vipkv watch --streams rooms/ --cursor cursors/hook --exec 'curl -fsS --data-binary @- \"$HOOK\"'\n" +
			"  vipkv watch --streams rooms/ --cursor cursors/hook --exec ./deliver --dead-letter dead/hook",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && c.Flags().Changed("prefix") {
				return cli.Usagef("", "give the prefix either as an argument or with --prefix")
			}
			w.prefix += strings.Join(args, "")
			target, err := w.parse(c)
			if err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if !a.JSON {
				a.Note(w.describe())
			}
			if doubt := input.PrefixDoubt(w.prefix); doubt != "" && !w.exact {
				a.Note(fmt.Sprintf("warning: watching only the names that begin with %q: %s", w.prefix, doubt))
			}
			if w.cursor != "" {
				return unlessInterrupted(c.Context(), consume(c.Context(), a, cl, target, &w))
			}
			return unlessInterrupted(c.Context(), watch(c.Context(), a, cl, target, &w))
		},
	}
	f := c.Flags()
	f.BoolVar(&w.streams, "streams", false, "watch streams instead of keys")
	f.BoolVar(&w.members, "members", false, "with --streams: also print the changes of their members")
	f.BoolVar(&w.readCursors, "read-cursors", false, "with --streams: also print the advances of their members' read cursors")
	f.BoolVar(&w.annotations, "annotations", false, "with --streams: also print the changes of their annotations")
	f.BoolVar(&w.exact, "exact", false, "watch only the key or stream with this name")
	f.BoolVar(&w.enc.Hex, "hex", false, "PREFIX is hexadecimal")
	f.BoolVar(&w.InitialState, "initial-state", false, "first print the keys or records that exist")
	f.BoolVar(&w.KeysOnly, "keys-only", false, "leave out values and bodies")
	f.BoolVar(&w.tokens, "tokens", false, "after each batch, print a line of kind \"resolved\" with a token")
	f.StringVar(&w.token, "token", "", "continue after a token that --tokens has printed")
	f.StringVar(&w.prefix, "prefix", "", "the same as the argument PREFIX")
	w.consumeFlags.register(f)
	return c
}

// describe says what is watched, because a watch of keys with the prefix of streams prints nothing.
func (w *watchFlags) describe() string {
	kind, hint := "key", "; add --streams to watch streams"
	if w.streams {
		kind, hint = "stream", ""
	}
	switch {
	case w.exact:
		return fmt.Sprintf("watching the %s %q%s", kind, w.prefix, hint)
	case w.prefix == "":
		return fmt.Sprintf("watching all %ss%s", kind, hint)
	}
	return fmt.Sprintf("watching %ss with the prefix %q%s", kind, w.prefix, hint)
}

func (w *watchFlags) parse(c *cobra.Command) (t client.Target, err error) {
	f, prefix := c.Flags(), w.prefix
	switch {
	case f.Changed("cursor") && w.cursor == "", f.Changed("exec") && w.command == "", f.Changed("token") && w.token == "":
		return t, cli.Usagef("", "--cursor, --exec and --token must not be empty")
	case w.cursor == "" && (w.command != "" || f.Changed("batch")):
		return t, cli.Usagef("for example --cursor cursors/mine", "--exec and --batch need --cursor")
	case w.cursor != "" && (w.token != "" || w.tokens || w.KeysOnly):
		return t, cli.Usagef("", "--cursor cannot be combined with --token, --tokens or --keys-only")
	case w.token != "" && w.InitialState:
		return t, cli.Usagef("", "--token cannot be combined with --initial-state")
	case w.batch < 1 || w.batch > 10_000:
		return t, cli.Usagef("", "--batch must be between 1 and 10000")
	case (w.members || w.readCursors) && !w.streams:
		return t, cli.Usagef("", "--members and --read-cursors need --streams")
	case w.annotations && !w.streams:
		return t, cli.Usagef("", "--annotations needs --streams")
	case w.exact && prefix == "":
		return t, cli.Usagef("", "--exact needs a name")
	}
	if err := w.consumeFlags.check(f); err != nil {
		return t, err
	}
	if w.Token, err = base64.RawURLEncoding.DecodeString(w.token); err != nil {
		return t, cli.Usagef("--tokens prints tokens", "--token is not a token of a watch")
	}
	name, err := w.enc.Decode("prefix", prefix)
	return w.target(name), err
}

func (w *watchFlags) target(name []byte) client.Target {
	t := client.StreamPrefix(string(name))
	switch {
	case !w.streams && w.exact:
		return client.KeySpan(name, append(bytes.Clone(name), 0))
	case !w.streams:
		return client.KeyPrefix(name)
	case w.exact:
		t = client.Stream(string(name))
	}
	if w.members {
		t = t.WithMembers()
	}
	if w.annotations {
		t = t.WithAnnotations()
	}
	if w.readCursors {
		t = t.WithCursors()
	}
	return t
}

// unlessInterrupted returns err, or nil after a signal, which is the usual end of a watch.
func unlessInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func watch(ctx context.Context, a *cli.App, cl *client.Client, t client.Target, w *watchFlags) error {
	for b, err := range cl.Watch(ctx, t, w.WatchOptions) {
		if err == nil {
			err = printChanges(a, b.Changes)
		}
		if err == nil && w.tokens {
			token := base64.RawURLEncoding.EncodeToString(b.Token)
			err = a.Result(cli.Object{"kind": "resolved", "resolved": b.Resolved, "token": token}.WithText("resolved"),
				"resolved %d %s\n", b.Resolved, token)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// printChanges prints one line for each change, in one write.
func printChanges(a *cli.App, changes []client.Change) error {
	var lines bytes.Buffer
	to := &cli.App{Out: &lines, JSON: a.JSON}
	for _, c := range changes {
		document, text := describeChange(c)
		if err := to.Result(document, "%s %s\n", c.Kind, text); err != nil {
			return err
		}
	}
	_, err := lines.WriteTo(a.Out)
	return err
}

// describeChange returns a change as JSON, and as the text that follows its kind.
func describeChange(c client.Change) (cli.Object, string) {
	o := cli.Object{"kind": c.Kind.String(), "version": c.Version}.WithText("version")
	switch c.Kind {
	case client.ChangePut:
		return o.Bytes("key", c.Key).Bytes("value", c.Value).Expires(c.Expires), cli.Quote(c.Key) + " " + cli.Quote(c.Value)
	case client.ChangeDelete:
		return o.Bytes("key", c.Key), cli.Quote(c.Key)
	}
	o, name := o.Bytes("stream", []byte(c.Stream)), cli.Quote([]byte(c.Stream))
	switch c.Kind {
	case client.ChangeTruncate:
		o["floor_seq"] = c.FloorSeq
		return o, name + " before " + cli.U64(c.FloorSeq)
	case client.ChangeDeleteStream:
		o["floor_seq"] = c.FloorSeq
		return o, name
	case client.ChangeRetain:
		o["keep_ms"] = c.Keep.Milliseconds()
		return o, name + " " + c.Keep.String()
	case client.ChangeMember, client.ChangeCursor:
		return o, name + " " + describeMemberChange(o, c)
	case client.ChangeAnnotation:
		return o, name + " " + describeAnnotationChange(o, c)
	}
	r, body := c.Record, bodyText(c.Record)
	o["appended_ms"] = r.AppendTime.UnixMilli()
	o["seq"], o["client_id"], o["state"], o["truncated"] = r.Seq, r.ClientID, r.State.String(), c.Truncated
	if c.Truncated {
		body = "(truncated)"
	}
	return withLabels(o, r).Bytes("body", r.Body).Sender(r).OriginalTime(r), name + " " + cli.U64(r.Seq) + " " + ownedText(r.Sender, body)
}
