package data

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const setStateHelp = `Changes a member's private state, which no other user can read. What no flag names stays as it is.

A muted conversation is left out of the inbox's total badge, but its mentions still count. A mark
as unread moves no read cursor, and ends when the member reads. --hide deletes messages for this
member alone, and cannot be undone.`

func newState(a *cli.App) *cobra.Command {
	var user actingUser
	c := &cobra.Command{
		Use: "state NAME --user USER", Short: "Show a member's private state, and unread mentions and replies", Args: cli.ArgsBetween(1, 1),
		Long: "Shows what \"vipkv conversation set-state\" has stored, and the numbers of the messages that have\n" +
			"notified the member and are still unread.",
		Example: "  vipkv conversation state room/1 --user bob",
		RunE: func(c *cobra.Command, args []string) error {
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			page, err := cl.HistoryPage(c.Context(), args[0], user.name, client.HistoryOptions{Before: 1, Limit: 1})
			if err != nil {
				return conversationError(args[0], err)
			}
			return a.ResultTable(stateJSON(page.Member.State), stateRows(page.Member.State))
		},
	}
	user.register(c)
	return c
}

func newSetState(a *cli.App) *cobra.Command {
	var user actingUser
	var muted, unread bool
	var unreadFrom seqFlag
	var hide seqRanges
	var data string
	var ifVersion uint64
	c := &cobra.Command{
		Use: "set-state NAME --user USER", Short: "Mute a conversation, mark it as unread, hide messages or store a draft", Long: setStateHelp,
		Example: "  vipkv conversation set-state room/1 --user bob --mute --data 'a draft'\n" +
			"  vipkv conversation set-state room/1 --user bob --mute=false --unread\n" +
			"  vipkv conversation set-state room/1 --user bob --hide 2,5-9",
		Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			f, change := c.Flags(), client.StateChange{Hide: hide}
			if !slices.ContainsFunc([]string{"mute", "unread", "unread-from", "hide", "data"}, f.Changed) {
				return cli.Usagef("vipkv conversation state shows the state", "give --mute, --unread, --unread-from, --hide or --data")
			}
			switch {
			case f.Changed("unread") && unreadFrom != 0:
				return cli.Usagef("", "--unread cannot be combined with --unread-from")
			case unread:
				change.UnreadFrom = new(uint64(math.MaxUint64))
			case f.Changed("unread") || unreadFrom != 0:
				change.UnreadFrom = new(uint64(unreadFrom))
			}
			if f.Changed("mute") {
				change.Muted = &muted
			}
			if f.Changed("data") {
				change.Data = append([]byte{}, data...)
			}
			if f.Changed("if-version") {
				change.IfVersion = &ifVersion
			}
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			version, err := cli.InEpoch(c, cl, args).SetState(c.Context(), args[0], user.name, change)
			if err != nil {
				err = withHint[*rpcerr.ConditionFailedError](err, "the state has changed; vipkv conversation state shows its version")
				return conversationError(args[0], cli.WriteError(err, change.IfVersion != nil))
			}
			return a.Result(cli.Object{"version": version}.WithText("version"), "ok, version %d\n", version)
		},
	}
	user.register(c)
	f := c.Flags()
	f.BoolVar(&muted, "mute", false, "mute the conversation; --mute=false ends that")
	f.BoolVar(&unread, "unread", false, "mark the last message as unread; --unread=false ends the mark")
	f.Var(&unreadFrom, "unread-from", "mark the messages from this number on as unread")
	f.Var(&hide, "hide", "delete these messages for this member, such as 2,5-9")
	f.StringVar(&data, "data", "", "up to 1 KiB for the application, such as a draft; an empty text deletes it")
	f.Uint64Var(&ifVersion, "if-version", 0, "only if the state has this version; 0: it was never set")
	return c
}

// seqRanges is the value of --hide.
type seqRanges []client.SeqRange

func (*seqRanges) Type() string { return "numbers" }

func (rs *seqRanges) String() string {
	parts := make([]string, len(*rs))
	for i, r := range *rs {
		if parts[i] = cli.U64(r.First); r.Last != r.First {
			parts[i] += "-" + cli.U64(r.Last)
		}
	}
	return strings.Join(parts, ",")
}

func (rs *seqRanges) Set(text string) error {
	for part := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		var first, last seqFlag
		if first.Set(strings.TrimSpace(from)) != nil || last.Set(strings.TrimSpace(to)) != nil || first > last {
			return errors.New("it must list numbers of messages and ascending ranges, such as 2,5-9")
		}
		*rs = append(*rs, client.SeqRange{First: uint64(first), Last: uint64(last)})
	}
	return nil
}

// hasState is false for a member without a state, and for one whose state was not read.
func hasState(s client.MemberState) bool { return s.Changed != 0 }

func stateJSON(s client.MemberState) cli.Object {
	hidden, notices := []cli.Object{}, []cli.Object{}
	for _, r := range s.Hidden {
		hidden = append(hidden, cli.Object{"first": r.First, "last": r.Last})
	}
	for _, n := range s.Notices {
		notices = append(notices, cli.Object{"seq": n.Seq, "root": n.Root, "mention": n.Mention})
	}
	return cli.Object{"muted": s.Muted, "unread_from": s.UnreadFrom, "hidden": hidden, "notices": notices, "version": s.Version}.
		WithText("version").Bytes("data", s.Data)
}

func stateRows(s client.MemberState) [][]string {
	muted, unreadFrom, data, notices := "no", "-", "-", map[bool][]string{}
	if s.Muted {
		muted = "yes"
	}
	if s.UnreadFrom != 0 {
		unreadFrom = cli.U64(s.UnreadFrom)
	}
	if len(s.Data) > 0 {
		data = cli.QuoteValue(s.Data)
	}
	for _, n := range s.Notices {
		text := cli.U64(n.Seq)
		if n.Root != 0 {
			text += " in thread " + cli.U64(n.Root)
		}
		notices[n.Mention] = append(notices[n.Mention], text)
	}
	return [][]string{{"muted", muted}, {"unread from", unreadFrom}, {"hidden", cmp.Or((*seqRanges)(&s.Hidden).String(), "-")},
		{"mentions", cmp.Or(strings.Join(notices[true], ", "), "-")}, {"replies", cmp.Or(strings.Join(notices[false], ", "), "-")},
		{"data", data}, {"version", cli.U64(s.Version)}}
}

// stateText summarises a state for a list. It is empty if there is nothing to say.
func stateText(s client.MemberState) string {
	var parts []string
	if s.Muted {
		parts = append(parts, "muted")
	}
	if s.UnreadFrom != 0 {
		parts = append(parts, "marked unread")
	}
	mentions := 0
	for _, n := range s.Notices {
		if n.Mention {
			mentions++
		}
	}
	return strings.Join(append(parts, noticeCounts(mentions, len(s.Notices)-mentions)...), ", ")
}

// noticeCounts words the counts that are not zero.
func noticeCounts(mentions, replies int) (parts []string) {
	if mentions > 0 {
		parts = append(parts, cli.Plural(mentions, "mention"))
	}
	if replies == 1 {
		parts = append(parts, "1 reply")
	} else if replies > 1 {
		parts = append(parts, fmt.Sprint(replies, " replies"))
	}
	return parts
}
