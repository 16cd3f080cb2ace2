package data

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const inboxHelp = `Lists a user's conversations, the one with the newest message first, with their unread
counts and last messages. The last message is the newest one that can be read. UNREAD includes
quiet, hidden, recalled, redacted and erased messages. If there are any, the column BADGE has
the count without them, which stops at 100. The column STATE shows unread mentions and replies,
and whether a conversation is muted or marked as unread. The total badge leaves out muted ones.

--sync also prints a token. With --since TOKEN, only the conversations that have changed or
that the user has left are listed, followed by a new token. Tokens never expire.

--follow prints a line for each conversation, and then each new, edited and recalled message
as it happens, until Ctrl-C. It also prints joins, removals and changes of the unread count or state.
After an interruption, it prints what it has missed. With --since, it begins with the messages
after that token instead of the list.

--annotations adds each conversation's own annotation, such as its title. With --follow, a line
"annotation" has one changed value of a message, and a line "annotations" has all its values.`

const restoredInboxHint = "the tenant was restored; begin again with --sync"

func newInbox(a *cli.App) *cobra.Command {
	var user actingUser
	var since string
	var limit int
	var follow bool
	o := client.InboxOptions{LastRecords: true, Badges: true}
	c := &cobra.Command{
		Use: "inbox --user USER", Short: "List a user's conversations with their unread counts", Long: inboxHelp, Args: cli.ArgsBetween(0, 0),
		Example: "  vipkv conversation inbox --user bob\n" +
			"  TOKEN=$(vipkv conversation inbox --user bob --sync --json | jq -r .token)\n" +
			"  vipkv conversation inbox --user bob --since \"$TOKEN\" --wait 30s\n" +
			"  vipkv conversation inbox --user bob --follow",
		RunE: func(c *cobra.Command, _ []string) (err error) {
			f := c.Flags()
			o.Since, err = base64.RawURLEncoding.DecodeString(since)
			switch syncs := o.Sync || f.Changed("since"); {
			case follow && (o.Sync || f.Changed("wait") || f.Changed("limit")):
				return cli.Usagef("", "--follow cannot be combined with --sync, --wait or --limit")
			case err != nil || f.Changed("since") && since == "":
				return cli.Usagef("--sync prints a token", "--since is not a token of an inbox")
			case f.Changed("wait") && since == "":
				return cli.Usagef("--sync prints a token", "--wait needs --since")
			case limit < 0 || syncs && f.Changed("limit"): // the token would pass over the rest
				return cli.Usagef("", "--limit must not be negative, and cannot be combined with --sync or --since")
			case syncs:
				limit = 0
			}
			cl, err := user.open(a, c)
			if err != nil {
				return err
			}
			defer cl.Close()
			if follow {
				return withHint[*rpcerr.GapError](followInbox(c.Context(), a, cl, user.name, o.Since, o.Annotations), restoredInboxHint)
			}
			var list []client.Conversation
			var page client.InboxPage
			if o.Limit = 10_000; limit > 0 {
				o.Limit = min(limit, o.Limit)
			}
			began := time.Now()
			for next := &o; next != nil && (limit == 0 || len(list) < limit); next = page.Next {
				page, err = cl.InboxPage(c.Context(), user.name, *next)
				if next == &o && status.Code(err) == codes.FailedPrecondition { // a cluster of release 0.6.0 has no badges
					o.Badges, o.Wait = false, max(0, o.Wait-time.Since(began)) // its nodes ignore the option, so they have waited
					page, err = cl.InboxPage(c.Context(), user.name, o)
				}
				if err != nil {
					return withHint[*rpcerr.GapError](err, restoredInboxHint)
				}
				list = append(list, page.Conversations...)
			}
			if limit > 0 && page.Total > limit {
				if list = list[:min(limit, len(list))]; !f.Changed("limit") {
					defer a.NoteMore("conversations")
				}
			}
			return printInbox(a, list, page, o)
		},
	}
	user.register(c)
	f := c.Flags()
	f.IntVar(&limit, "limit", 100, "maximum number of conversations; 0: no limit")
	f.BoolVar(&o.Sync, "sync", false, "list all conversations, and print a token for --since")
	f.StringVar(&since, "since", "", "list only what has changed after this token")
	f.BoolVar(&follow, "follow", false, "go on printing the user's messages as they arrive")
	f.BoolVar(&o.Annotations, "annotations", false, "also print the conversations' annotations, and with --follow those of messages")
	f.DurationVar(&o.Wait, "wait", 0, "with --since: if nothing has changed, wait this long for a change, at most 30s")
	return c
}

func badgeJSON(b client.Badge) cli.Object {
	o := cli.Object{"count": b.Count, "mentions": b.Mentions, "replies": b.Replies, "preview": nil}
	if b.Preview != nil {
		o["preview"] = recordJSON(*b.Preview)
	}
	return o
}

// printInbox prints conversations, and the totals and the token of the last page.
func printInbox(a *cli.App, conversations []client.Conversation, last client.InboxPage, asked client.InboxOptions) error {
	list, rows := []cli.Object{}, [][]string{{"CONVERSATION", "UNREAD", "MEMBERS", "SENT", "SENDER", "LAST MESSAGE"}}
	showsBadges := asked.Badges && slices.ContainsFunc(conversations, func(v client.Conversation) bool {
		return uint64(v.Badge.Count) != min(v.Unread, client.MaxBadge) || v.Member.State.Muted
	})
	showsStates := slices.ContainsFunc(conversations, func(v client.Conversation) bool { return stateText(v.Member.State) != "" })
	if showsStates {
		rows[0] = slices.Insert(rows[0], 2, "STATE")
	}
	if showsBadges {
		rows[0] = slices.Insert(rows[0], 2, "BADGE")
	}
	if asked.Annotations {
		rows[0] = slices.Insert(rows[0], 1, "ANNOTATION")
	}
	for _, v := range conversations {
		o, row := cli.Object{"left": v.Left}.Bytes("stream", []byte(v.Stream)), []string{cli.Quote([]byte(v.Stream)), "-", "-", "-", "-", "(left)"}
		if !v.Left {
			o["unread"], o["head"], o["member"], o["last_record"] = v.Unread, headJSON(v.Head), memberJSON(v.Member), nil
			row[1], row[2], row[5] = cli.U64(v.Unread), fmt.Sprint(v.Head.Members), "(no messages)"
		}
		if r := v.LastRecord; r != nil {
			o["last_record"] = recordJSON(*r)
		}
		if r := cmp.Or(v.Badge.Preview, v.LastRecord); r != nil {
			row[3], row[4], row[5] = cli.TimeText(r.Time().UnixMilli()), senderText(*r), preview(messageText(onlyText(*r)))
		}
		count := "-"
		if asked.Badges && !v.Left {
			o["badge"], count = badgeJSON(v.Badge), fmt.Sprint(v.Badge.Count)
		}
		if showsStates {
			row = slices.Insert(row, 2, cmp.Or(stateText(v.Member.State), "-"))
		}
		if showsBadges {
			row = slices.Insert(row, 2, count)
		}
		if asked.Annotations {
			if o["annotation"], row = annotationJSON(v.Annotation), slices.Insert(row, 1, "-"); v.Annotation.Version != 0 {
				row[1] = preview(cli.Quote(v.Annotation.Value))
			}
		}
		list, rows = append(list, o), append(rows, row)
	}
	document := cli.Object{"conversations": list, "total": last.Total, "total_unread": last.TotalUnread}
	footer := fmt.Sprintf("%s, %d unread", cli.Plural(last.Total, "conversation"), last.TotalUnread)
	if asked.Badges {
		document["total_badge"], document["total_mentions"], document["total_replies"] = last.TotalBadge, last.TotalMentions, last.TotalReplies
	}
	if showsBadges {
		footer += fmt.Sprintf(", badge %d", last.TotalBadge)
	}
	footer = strings.Join(append([]string{footer}, noticeCounts(last.TotalMentions, last.TotalReplies)...), ", ") + "\n"
	if token := base64.RawURLEncoding.EncodeToString(last.Token); token != "" {
		document["token"], document["at"] = token, last.At
		document.WithText("at")
		footer += "token " + token + "\n"
	}
	if !a.JSON && len(list) > 0 {
		if err := a.Table(rows); err != nil {
			return err
		}
		footer = "\n" + footer
	}
	return a.Result(document, "%s", footer)
}

// onlyText reduces a body that is JSON with a field "text", as an import writes it, to that text.
func onlyText(r client.Record) client.Record {
	var body struct{ Text string }
	if json.Unmarshal(r.Body, &body) == nil && body.Text != "" {
		r.Body = []byte(strings.Join(strings.Fields(body.Text), " "))
	}
	return r
}

// preview shortens a text for a table's last column.
func preview(text string) string {
	const runesMax = 60
	if short := fmt.Sprintf("%.*s", runesMax, text); short != text {
		return strings.TrimRight(short, " ") + "..."
	}
	return text
}
