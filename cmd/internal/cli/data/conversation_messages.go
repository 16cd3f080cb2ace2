package data

import (
	"encoding/json"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// textArgument returns the argument with the given index, or standard input if that is absent or "-".
func textArgument(a *cli.App, args []string, index int) ([]byte, error) {
	if index < len(args) {
		return cli.Codec{}.Value(a, args[index], ValueBytesMax)
	}
	return cli.Codec{}.Value(a, "-", ValueBytesMax)
}

func newHistory(a *cli.App) *cobra.Command {
	var user actingUser
	var o client.HistoryOptions
	var changedAfter cli.ReadTime
	var filter filterFlags
	var limit int
	var asText bool
	c := &cobra.Command{
		Use: "history NAME --user USER", Short: "Print the messages that a member may see", Args: cli.ArgsBetween(1, 1),
		Long: "Prints the newest messages that a member may see, the oldest of them first. With --after, --since\n" +
			"or --changed-after, it prints the first ones instead. It does not move the read cursor.\n\n" +
			"A message must match all filters. --label, --sender and --hide-replies read through the conversation,\n" +
			"so in a long one, narrow them with numbers or times. With --replies, a \"+\" says that there may be more.\n\n" +
			"An import stores each message as JSON with a field \"text\". On a terminal, or with --text, only that\n" +
			"text is printed. A pipe, --text=false and --json get the whole body.\n\n" +
			"\"vipkv stream read\" prints all messages, and needs no member.",
		Example: "  vipkv conversation history room/1 --user bob --hide-replies --replies\n" +
			"  vipkv conversation history room/1 --user bob --thread 2\n" +
			"  vipkv conversation history room/1 --user bob --label poll --sender ada --since 48h",
		RunE: func(c *cobra.Command, args []string) error {
			if limit < 0 {
				return cli.Usagef("", "--limit is negative")
			}
			if err := filter.finish(c.Flags()); err != nil {
				return err
			}
			o.Filter = filter.HistoryFilter
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			o.Reverse = !slices.ContainsFunc([]string{"after", "since", "changed-after"}, c.Flags().Changed)
			if o.ChangedAfter, o.Limit = changedAfter.Timestamp, 1000; limit > 0 {
				o.Limit = min(limit, 999) + 1 // the extra record shows whether there are more
			}
			var records []client.Record
			var page client.HistoryPage
			var more bool
			counted := threads{}
			for next := &o; next != nil && !more; next = page.Next {
				if page, err = cli.InEpoch(c, cl, args).HistoryPage(c.Context(), args[0], user.name, *next); err != nil {
					return conversationError(args[0], err)
				}
				for _, t := range page.Threads {
					counted[t.Root] = t
				}
				if records = append(records, page.Records...); limit > 0 && len(records) > limit {
					for _, r := range records[limit:] {
						delete(counted, r.Seq)
					}
					records, more = records[:limit], true
				}
			}
			if more && o.Reverse {
				defer a.Note("there are earlier messages: go on with --before " + cli.U64(records[limit-1].Seq))
			} else if more {
				defer a.Note("more messages follow: go on with --after " + cli.U64(records[limit-1].Seq))
			}
			if o.Reverse {
				slices.Reverse(records)
			}
			if !c.Flags().Changed("text") {
				out, isFile := a.Out.(*os.File)
				asText = isFile && term.IsTerminal(int(out.Fd()))
			}
			return printMessages(a, records, counted, asText, o, page.Annotation)
		},
	}
	user.register(c)
	f := c.Flags()
	f.Uint64Var(&o.After, "after", 0, "print messages with a greater number")
	f.Uint64Var(&o.Before, "before", 0, "print messages with a smaller number; 0: no limit")
	f.Var(&changedAfter, "changed-after", "print messages that were sent, edited or recalled after this timestamp or time, such as -1h")
	f.BoolVar(&o.Annotations, "annotations", false, "also print the annotations of the messages, and as number 0 that of the conversation")
	f.BoolVar(&o.Replies, "replies", false, "also print the number of replies to each message")
	filter.register(f)
	f.BoolVar(&asText, "text", false, "print only the field \"text\" of a body that is JSON (default: on a terminal)")
	f.IntVar(&limit, "limit", 100, "maximum number of messages; 0: no limit")
	return c
}

// printMessages prints a history. own is the annotation of the conversation itself.
func printMessages(a *cli.App, records []client.Record, counted threads, asText bool, asked client.HistoryOptions, own client.Annotation) error {
	list, rows := []cli.Object{}, [][]string{}
	labelled := slices.ContainsFunc(records, hasLabels)
	add := func(row []string, labels, replies string) {
		if asked.Replies {
			row = slices.Insert(row, 3, replies)
		}
		if labelled {
			row = slices.Insert(row, 3, labels)
		}
		rows = append(rows, row)
	}
	add([]string{"SEQ", "SENT", "SENDER", "TEXT"}, "LABELS", "REPLIES")
	if own.Version != 0 {
		add(annotationRow(own), "", "")
	}
	for _, r := range records {
		o := recordJSON(r)
		if list = append(list, o); asked.Annotations {
			o["annotations"] = annotationsJSON(r.Annotations)
		}
		lines := messageRows(r, asText)
		add(lines[0], labelsText(r), repliesText(counted[r.Seq]))
		for _, row := range lines[1:] {
			add(row, "", "")
		}
		for _, v := range r.Annotations {
			add(annotationRow(v), "", "")
		}
	}
	document := cli.Object{"records": list}
	if asked.Annotations {
		document["annotation"] = annotationJSON(own)
	}
	if asked.Replies {
		document["threads"] = counted.json()
	}
	return a.ResultTable(document, rows)
}

// messageRows returns the rows of a message. With asText, a body with a field "text" gets one for each line of that text. The name
// in its field "from" is whatever the sender has written, so the sender's id stays in front of it.
func messageRows(r client.Record, asText bool) (rows [][]string) {
	row := []string{cli.U64(r.Seq), cli.TimeText(r.Time().UnixMilli()), senderText(r), messageText(r)}
	var body struct {
		Text string
		From any
	}
	if !asText || json.Unmarshal(r.Body, &body) != nil || strings.TrimSpace(body.Text) == "" {
		return [][]string{row}
	}
	if from, _ := body.From.(string); from != "" && from != r.Sender {
		row[2] += " (" + preview(cli.Quote([]byte(from))) + ")"
	}
	text := strings.NewReplacer("\r\n", "\n", "\t", "    ").Replace(strings.TrimSpace(body.Text))
	if r.State == client.RecordReplaced {
		text += " (edited)"
	}
	for line := range strings.SplitSeq(text, "\n") {
		rows, row = append(rows, append(row[:3], line)), make([]string, len(row))
	}
	return rows
}

func senderText(r client.Record) string {
	if r.Sender == "" {
		return "-"
	}
	return cli.Quote([]byte(r.Sender))
}

func messageText(r client.Record) string {
	if r.State == client.RecordReplaced {
		return bodyText(r) + " (edited)"
	}
	return bodyText(r)
}

func newMarkRead(a *cli.App) *cobra.Command {
	var user actingUser
	var root seqFlag
	var allThreads bool
	c := &cobra.Command{
		Use: "read NAME [SEQ] --user USER", Aliases: []string{"mark-read"}, Short: "Mark messages as read", Args: cli.ArgsBetween(1, 2),
		Long: "Raises a member's read cursor to the message SEQ, or to the newest message. The cursor never\n" +
			"moves back. To print the messages, use \"vipkv conversation history\".\n\n" +
			"That also ends the member's mentions, except those in threads. --thread and --all-threads end the\n" +
			"mentions and replies in threads instead, and do not move the cursor.",
		Example: "  vipkv conversation read room/1 --user bob\n  vipkv conversation read room/1 --user ada --thread 2",
		RunE: func(c *cobra.Command, args []string) (err error) {
			if allThreads && root != 0 {
				return cli.Usagef("", "--thread cannot be combined with --all-threads")
			}
			seq := uint64(math.MaxUint64)
			if len(args) > 1 {
				if seq, err = seqArgument(args[1]); err != nil {
					return err
				}
			}
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			if allThreads || root != 0 {
				if err := cli.InEpoch(c, cl, args).MarkThreadRead(c.Context(), args[0], user.name, uint64(root), seq); err != nil {
					return conversationError(args[0], err)
				}
				return a.Result(cli.Object{"root": uint64(root)}, "ok, the replies are marked as read\n")
			}
			m, err := cli.InEpoch(c, cl, args).MarkRead(c.Context(), args[0], user.name, seq, client.MarkReadOptions{})
			if err != nil {
				return conversationError(args[0], err)
			}
			return a.Result(cli.Object{"read_seq": m.ReadSeq, "unread": m.Unread}, "ok, read up to %d, %d unread\n", m.ReadSeq, m.Unread)
		},
	}
	user.register(c)
	c.Flags().Var(&root, "thread", "mark the replies to the message with this number as read")
	c.Flags().BoolVar(&allThreads, "all-threads", false, "mark the replies in all threads as read")
	return c
}

// hiddenHint explains a BelowFloorError of a member's call.
const hiddenHint = "the message was truncated, or is from before the user has joined"

func newEdit(a *cli.App) *cobra.Command {
	var user actingUser
	var r client.Record
	c := &cobra.Command{
		Use: "edit NAME SEQ [TEXT|-] --user USER", Short: "Change the text of a user's own message", Args: cli.ArgsBetween(2, 3),
		Long:    "Changes the text of a message, which keeps its number. Without TEXT, the new text is read from\nstandard input.",
		PreRunE: refuseVersionZero,
		RunE: func(c *cobra.Command, args []string) (err error) {
			if r.Seq, err = seqArgument(args[1]); err != nil {
				return err
			}
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			if r.Body, err = textArgument(a, args, 2); err != nil {
				return err
			}
			if r.Version == 0 { // Edit needs a version, so read the current one
				page, err := cli.InEpoch(c, cl, args).HistoryPage(c.Context(), args[0], user.name, client.HistoryOptions{After: r.Seq - 1, Limit: 1})
				if err != nil {
					return conversationError(args[0], err)
				}
				if len(page.Records) == 0 || page.Records[0].Seq != r.Seq {
					return conversationError(args[0], cli.Failf(cli.ExitNotFound, "vipkv conversation history shows the numbers", "the user sees no message %d", r.Seq))
				}
				r.Version = page.Records[0].Version
			}
			version, err := cli.InEpoch(c, cl, args).Edit(c.Context(), args[0], user.name, r)
			err = withHint[*rpcerr.ConditionFailedError](err, "the message has changed; vipkv conversation history --json shows its version_text")
			err = withHint[*rpcerr.StreamConflictError](err, "a recalled message cannot be edited")
			return printChangedMessage(a, args[0], "edited", r.Seq, version, cli.WriteError(err, c.Flags().Changed("if-version")))
		},
	}
	user.register(c)
	c.Flags().Uint64Var(&r.Version, "if-version", 0, "edit only if the message has this version (default: its current version)")
	return c
}

func newRecall(a *cli.App) *cobra.Command {
	var user actingUser
	c := &cobra.Command{
		Use: "recall NAME SEQ --user USER", Short: "Delete the text of a user's own message permanently", Args: cli.ArgsBetween(2, 2),
		Long: "Deletes the text of a message permanently. The message keeps its number and its sender.",
		RunE: func(c *cobra.Command, args []string) error {
			seq, err := seqArgument(args[1])
			if err != nil {
				return err
			}
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			version, err := cli.InEpoch(c, cl, args).Recall(c.Context(), args[0], user.name, seq)
			return printChangedMessage(a, args[0], "recalled", seq, version, err)
		},
	}
	user.register(c)
	return c
}

// printChangedMessage prints the result of an edit or a recall, or returns err if it is not nil.
func printChangedMessage(a *cli.App, name, action string, seq, version uint64, err error) error {
	if err != nil {
		return conversationError(name, withHint[*rpcerr.BelowFloorError](err, hiddenHint))
	}
	return a.Result(cli.Object{"seq": seq, "version": version}.WithText("version"), "ok, message %d is %s\n", seq, action)
}
