package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// A list shows this much of a message's text.
	messageBytesMax, messageLinesMax = 2000, 12
	// membersRead is how many members a page reads, for the names of senders. It lists the first browseRows.
	membersRead = 200
)

func (s *source) streamLister(access *vipkvpb.Access) lister[client.NamedHead] {
	return lister[client.NamedHead]{spans: access.GetReadable(), read: s.data().StreamsPage, name: func(h client.NamedHead) string { return h.Name }}
}

func (s *source) streamsPart(ctx context.Context, q query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	access, accessErr := s.access(ctx)
	l := s.streamLister(access)
	streams, w, err := browse(ctx, "Streams by prefix", q, access, l, l)
	w.Empty = "There is no such stream. Load a chat's history with vipkv import --file FILE."
	w.Table = &table{Columns: []string{"Name", "Kind", ">Records", ">Members", "Last append", "Keeps records"}, Brief: true}
	for _, stream := range streams {
		h, members := stream.Head, cell{}
		if h.Members > 0 {
			members = number(float64(h.Members), whole)
		}
		w.Table.add(nameCell("stream", stream.Name), kindCell(h), recordsCell(h), members, lastAppendCell(h), retentionCell(h))
	}
	return []widget{dataWidget(w, cmp.Or(err, accessErr))}
}

func kindCell(h client.Head) cell {
	if h.Members > 0 {
		return badge("conversation", info)
	}
	return badge("stream", "")
}

func recordsCell(h client.Head) cell {
	c := number(float64(h.LastSeq+1-max(h.FloorSeq, 1)), whole)
	if h.FloorSeq > 1 {
		c.Sub = whole(float64(h.FloorSeq-1)) + " truncated"
	}
	return c
}

func lastAppendCell(h client.Head) cell { return timeCell(proto.Timestamp(h.LastVersion).Physical()) }

func retentionCell(h client.Head) cell {
	if !h.KeepSet {
		return cell{Text: "as the tenant", Style: "none"}
	}
	return keepCell(h.Keep)
}

// streamPart shows the newest records, or those before a number. Reading them again each time also shows edits and
// redactions, and needs no right to watch.
func (s *source) streamPart(ctx context.Context, q query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	name := q.name("stream")
	page, err := s.selectRecords(ctx, q)
	h := page.head
	records := widget{Title: "Records", Width: 8, Empty: "It has no such record.", Messages: []message{},
		Search: &search{Label: "Label", Value: q.Get("label"), Link: link("stream", "stream", escapeName(name)) + "&label="}}
	if err != nil || !h.Exists {
		records.Empty = "There is no such stream. It appears here with its first record."
		return []widget{dataWidget(records, err)}
	}
	var members client.MembersPage
	if h.Members > 0 {
		members, err = s.data().MembersPage(ctx, name, client.MembersOptions{After: q.name("after"), Limit: membersRead})
	}
	shownAs := map[string]string{}
	for _, m := range members.Members {
		shownAs[m.User] = displayName(m)
	}
	for _, r := range page.shown {
		m := messageOf(name, r, shownAs)
		m.Replies = page.repliesLink(name, r.Seq)
		records.Messages = append(records.Messages, m)
	}
	page.describe(&records, q)
	facts := widget{Title: "Stream", Facts: []fact{{"Kind", kindCell(h)}, {"Records", recordsCell(h)}, {"Members", number(float64(h.Members), whole)},
		{"Last append", lastAppendCell(h)}, {"Keeps records", retentionCell(h)}}}
	facts.Facts = append(annotationFacts(page.annotation), facts.Facts...)
	read := command{"Read it", "vipkv stream read " + argument(name)}
	if h.Members == 0 {
		return []widget{facts, records, commandsWidget(4, read, command{"Append a record", "vipkv stream append " + argument(name) + " hello"})}
	}
	user := "USER"
	if i := slices.IndexFunc(members.Members, func(m client.Member) bool { return !m.ReadOnly }); i >= 0 {
		user = quoted(members.Members[i].User)
	}
	return []widget{facts, records, dataWidget(membersWidget(members, h, q), err),
		commandsWidget(0, command{"Send a message", "vipkv conversation send --user " + user + " " + argument(name) + " hello"},
			command{"Add a member", "vipkv conversation add " + argument(name) + " USER"}, read)}
}

// displayName returns a member's data if that looks like a name, as after an import, and otherwise the user's id.
func displayName(m client.Member) string {
	if len(m.Data) > 0 && len(m.Data) <= 64 && formatsOf(m.Data)[0] == "text" {
		return string(m.Data)
	}
	return m.User
}

// messageOf shows a body with the field "text", as chats and imports write it, as a message. Other bodies are shown as they are.
func messageOf(stream string, r client.Record, shownAs map[string]string) message {
	seq := fmt.Sprint(r.Seq)
	m := message{Seq: seq, Link: link("record", "stream", escapeName(stream), "seq", seq), TimeMs: r.Time().UnixMilli(), Sender: r.Sender}
	if name := shownAs[r.Sender]; name != "" && name != r.Sender { // the data is the application's, so the id stays beside it
		m.Sender, m.User = name, r.Sender
	}
	var body struct{ Text, From any }
	_ = json.Unmarshal(r.Body, &body) // any other body has no text
	if from, ok := body.From.(string); ok && m.Sender == "" {
		m.Sender = shorten(from, nameBytesMax)
	}
	content, _ := body.Text.(string)
	if format := formatsOf(r.Body)[0]; content == "" && format == "text" {
		content = string(r.Body)
	} else if content == "" {
		content, m.Raw = preview(r.Body), true
	}
	if m.Lines = strings.SplitN(shorten(content, messageBytesMax), "\n", messageLinesMax+1); len(m.Lines) > messageLinesMax {
		m.Lines[messageLinesMax] = "…"
	}
	m.Mark = map[client.RecordState]string{client.RecordReplaced: "edited", client.RecordRedacted: "redacted"}[r.State]
	m.Annotations, m.Labels, m.Quiet = summarise(r.Annotations), labelLinks(stream, r), r.Quiet
	return m
}

func membersWidget(page client.MembersPage, h client.Head, q query) widget {
	w := widget{Title: "Members", Width: 4, Empty: "There are no more members.", Table: &table{Columns: []string{"User", "Data", ">Unread"}, Brief: true}}
	shown := page.Members[:min(len(page.Members), browseRows)]
	for _, m := range shown {
		user := userCell(m.User)
		if m.ReadOnly {
			user.Sub = "read-only"
		}
		read := min(h.LastSeq, max(m.ReadSeq+1, m.FirstSeq, h.FloorSeq)-1)
		w.Table.add(user, prose(preview(m.Data)), number(float64(h.LastSeq-read), whole))
	}
	if q.Get("after") != "" {
		w.Turn = append(w.Turn, choice{Text: "First page", Link: q.with("after", "")})
	}
	if len(shown) < len(page.Members) {
		w.Turn = append(w.Turn, choice{Text: "Next page", Link: q.with("after", escapeName(shown[len(shown)-1].User))})
	} else if page.Next != nil {
		w.Turn = append(w.Turn, choice{Text: "Next page", Link: q.with("after", escapeName(page.Next.After))})
	}
	return w
}

func (s *source) recordPart(ctx context.Context, q query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	name, seq := q.name("stream"), q.number("seq")
	page, err := s.data().Read(ctx, name, client.ReadOptions{After: max(seq, 1) - 1, Limit: 1, Annotations: true})
	if err != nil {
		return []widget{dataWidget(widget{Title: "Record", Facts: []fact{}}, err)}
	} else if len(page.Records) == 0 || page.Records[0].Seq != seq {
		return missing("Record", nil, "There is no such record.")
	}
	r := page.Records[0]
	state := cmp.Or(messageOf(name, r, nil).Mark, "as appended")
	return []widget{
		{Title: "Record", Facts: append([]fact{{"Stream", nameCell("stream", name)}, {"Sender", userCell(r.Sender)}, {"Time", timeCell(r.Time().UnixMilli())},
			{"Written, and version", versionCell(r.Version)}, {"State", text(state)}, {"Client id", keyCell(r.ClientID)}}, labelFacts(name, r)...)},
		valueWidget("Body", r.Body, q),
		commandsWidget(4, command{"Delete its body for ever", fmt.Sprintf("vipkv stream redact %s %d", argument(name), seq)}),
		annotationsWidget(r.Annotations),
	}
}
