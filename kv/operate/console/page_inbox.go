package console

import (
	"cmp"
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

// userCell links to a user's inbox.
func userCell(user string) cell {
	if user == "" {
		return cell{}
	}
	return cell{Text: user, Style: "key", Link: link("inbox", "user", escapeName(user))}
}

func (s *source) inboxPart(ctx context.Context, q query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	w := widget{Title: "Conversations", Empty: "Type a user's id, or click a member of a conversation.",
		Search: &search{Label: "User", Value: q.Get("user"), Link: "#/inbox?user="},
		Table:  &table{Columns: []string{"Conversation", ">Unread", "Last message", "Sent", ">Members", ">Sees from", ">Read up to"}, Brief: true}}
	user := q.name("user")
	if user == "" {
		return []widget{w}
	}
	page, err := s.data().InboxPage(ctx, user, client.InboxOptions{Limit: browseRows, MaxBytes: browseBytes, LastRecords: true,
		Annotations: true, Page: []byte(q.name("from"))})
	if err == nil {
		w.Note = fmt.Sprintf("%s, %s unread", counted(page.Total, "conversation"), whole(float64(page.TotalUnread)))
	}
	w.Empty = "This user is in no conversation that the console may read."
	for _, v := range page.Conversations {
		name, first, last := nameCell("stream", v.Stream), number(float64(v.Member.FirstSeq), whole), cell{}
		if name.Sub = titleOf(v.Annotation); v.Member.ReadOnly {
			first.Sub = "read-only"
		}
		sent := lastAppendCell(v.Head)
		if v.LastRecord != nil {
			m := messageOf(v.Stream, *v.LastRecord, nil)
			last = cell{Text: cmp.Or(shorten(m.Lines[0], previewBytes), m.Mark), Style: "prose", Sub: m.Sender}
			sent = timeCell(m.TimeMs) // the original time, if the record was imported with one
		}
		w.Table.add(name, number(float64(v.Unread), whole), last, sent, number(float64(v.Head.Members), whole),
			first, number(float64(v.Member.ReadSeq), whole))
	}
	if q.Get("from") != "" {
		w.Turn = append(w.Turn, choice{Text: "First page", Link: q.with("from", "")})
	}
	if page.Next != nil {
		w.Turn = append(w.Turn, choice{Text: "Next page", Link: q.with("from", escapeName(string(page.Next.Page)))})
	}
	return []widget{dataWidget(w, err), commandsWidget(0, command{"Follow it live", "vipkv conversation inbox --follow --user " + quoted(user)})}
}
