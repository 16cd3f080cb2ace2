package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/label"
)

// History has filters and counts replies, but it reads as one member: it lacks the records from before that member joined, and
// its gaps would tell which records the member has hidden. So the console reads the stream itself, and bounds what it reads.
const (
	// searchRows is how many records a page searches for a label, and how many later ones it searches for replies.
	searchRows = 1000
	// searchBytes bounds each of these two reads.
	searchBytes = 1 << 20
)

// selection is what the page of a stream shows of its records.
type selection struct {
	head       client.Head
	annotation client.Annotation
	shown      []client.Record // the oldest first
	// All records from first to last were considered. Both are 0 if there are none.
	first, last uint64
	replies     map[uint64]int // by root
	countedTo   uint64         // replies has all those up to this number
}

// selectRecords reads the records that a query asks for. It reads a thread forwards from its root, because most replies follow
// that soon. It reads anything else backwards.
func (s *source) selectRecords(ctx context.Context, q query) (selection, error) {
	name, wanted := q.name("stream"), q.name("label")
	root := label.Root(wanted)
	o := client.ReadOptions{Reverse: true, Before: q.number("before"), Limit: browseRows, MaxBytes: browseBytes, Annotations: true}
	if wanted != "" {
		o.Limit, o.MaxBytes = searchRows, searchBytes
	}
	if root != 0 {
		o.Reverse, o.Before, o.After = false, 0, max(root, q.number("from"))-1
	}
	read := func(ctx context.Context) (selection, error) {
		page, err := s.data().Read(ctx, name, o)
		if err != nil {
			return selection{}, err
		}
		v := selection{head: page.Head, annotation: page.Annotation, replies: map[uint64]int{}}
		for _, r := range page.Records {
			if len(v.shown) == browseRows {
				break
			}
			if wanted == "" || r.Seq == root || slices.Contains(r.Labels, wanted) {
				v.shown = append(v.shown, r)
			}
			if v.last = max(v.last, r.Seq); v.first == 0 || r.Seq < v.first {
				v.first = r.Seq
			}
		}
		if o.Reverse {
			slices.Reverse(v.shown)
		}
		if v.count(page.Records); len(v.shown) > 0 && v.head.Members > 0 && v.countedTo < v.head.LastSeq {
			page, err = s.data().Read(ctx, name, client.ReadOptions{After: v.countedTo, Limit: searchRows, MaxBytes: searchBytes})
			v.count(page.Records)
		}
		return v, err
	}
	if wanted == "" && o.Before == 0 { // the live tail has all the replies to its records
		return read(ctx)
	}
	return fetch(ctx, &s.cache, fmt.Sprintf("records %q %q %d %d", name, wanted, o.Before, o.After), every(browseInterval, read))
}

// count adds the replies among some records, by the rules of client.Thread.
func (v *selection) count(records []client.Record) {
	for _, r := range records {
		if v.countedTo = max(v.countedTo, r.Seq); r.Root() != 0 && r.State != client.RecordRedacted {
			v.replies[r.Root()]++
		}
	}
}

// repliesLink returns the link to a record's thread, or nil if no reply was found.
func (v selection) repliesLink(stream string, root uint64) *choice {
	n := v.replies[root]
	if n == 0 {
		return nil
	}
	c := &choice{Text: whole(float64(n)) + " replies", Link: labelLink(stream, label.Thread(root))}
	if n == 1 {
		c.Text = "1 reply"
	}
	if v.countedTo < v.head.LastSeq {
		c.Text = "at least " + c.Text
	}
	return c
}

// describe gives the widget of the records its note, and its links to other records.
func (v selection) describe(w *widget, q query) {
	wanted, before := q.name("label"), q.number("before")
	if w.Note = "Live"; label.Root(wanted) != 0 {
		if q.Get("from") != "" {
			w.Turn = append(w.Turn, choice{Text: "First page", Link: q.with("from", "")})
		}
		if v.last != 0 && v.last < v.head.LastSeq {
			w.Turn = append(w.Turn, choice{Text: "Newer", Link: q.with("from", fmt.Sprint(v.last+1))})
		}
	} else {
		if v.first > v.head.FloorSeq {
			w.Turn = append(w.Turn, choice{Text: "Older", Link: q.with("before", fmt.Sprint(v.first))})
		}
		if before != 0 {
			w.Note, w.Turn = fmt.Sprint("Before number ", before), append(w.Turn, choice{Text: "Newest, live", Link: q.with("before", "")})
		}
	}
	if wanted != "" {
		w.Turn = append(w.Turn, choice{Text: "All records", Link: labelLink(q.name("stream"), "")})
		if w.Note = ""; v.last != 0 {
			w.Note, w.Empty = fmt.Sprintf("With this label, among the numbers %d to %d", v.first, v.last), "None of these records has this label."
		}
	}
	if len(v.shown) > 0 && v.head.Members > 0 && v.countedTo < v.head.LastSeq {
		w.Note += fmt.Sprint(". Replies are counted up to number ", v.countedTo)
	}
}

func labelLink(stream, l string) string {
	return link("stream", "stream", escapeName(stream), "label", escapeName(l))
}

func labelLinks(stream string, r client.Record) (links []choice) {
	for _, l := range r.Labels {
		links = append(links, choice{Text: printable([]byte(l)), Link: labelLink(stream, l)})
	}
	return links
}

// labelFacts shows a record's labels, and whether it is quiet.
func labelFacts(stream string, r client.Record) (facts []fact) {
	for _, l := range labelLinks(stream, r) {
		facts = append(facts, fact{"Label", cell{Text: l.Text, Style: "key", Link: l.Link}})
	}
	if r.Quiet {
		facts = append(facts, fact{"Quiet", text("yes")})
	}
	return facts
}
