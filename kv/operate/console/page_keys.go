package console

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func (s *source) keyLister(access *vipkvpb.Access, keysOnly bool) lister[client.Item] {
	return lister[client.Item]{spans: access.GetReadable(), name: func(item client.Item) string { return string(item.Key) },
		read: func(ctx context.Context, start, end string, limit int) ([]client.Item, bool, error) {
			o := client.ScanOptions{Start: []byte(start), End: []byte(end), PageItems: limit, PageBytes: browseBytes, KeysOnly: keysOnly}
			for {
				page, err := s.data().ScanPage(ctx, o)
				if o.ResumeToken = page.ResumeToken; err != nil || len(page.Items) > 0 || len(o.ResumeToken) == 0 {
					return page.Items, len(o.ResumeToken) > 0, err
				}
			}
		}}
}

// browse reads a page of a list and the prefixes below it. names need return only the rows' names.
func browse[T any](ctx context.Context, title string, q query, access *vipkvpb.Access, rows, names lister[T]) (page []T, w widget, err error) {
	var next string
	var longer []string
	var prefixErr error
	wait.All(wait.Real{}, func() { page, next, err = rows.page(ctx, q.name("prefix"), q.name("from"), browseRows) },
		func() { longer, prefixErr = names.prefixes(ctx, q.name("prefix")) })
	return page, browseWidget(title, q, access, longer, next), cmp.Or(err, prefixErr)
}

func (s *source) keysPart(ctx context.Context, q query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	access, accessErr := s.access(ctx)
	items, w, err := browse(ctx, "Keys by prefix", q, access, s.keyLister(access, false), s.keyLister(access, true))
	w.Empty = "There is no such key. Write one with vipkv kv put KEY VALUE."
	w.Table = &table{Columns: []string{"Key", "Value", "Format", ">Size", "Written, and version", "Expires"}, Brief: true}
	for _, item := range items {
		w.Table.add(nameCell("key", string(item.Key)), cell{Text: preview(item.Value), Style: "value"}, cell{Parts: []cell{text(formatsOf(item.Value)[0])}},
			number(float64(len(item.Value)), size), versionCell(item.Version), expiryCell(millisOf(item.Expires)))
	}
	return []widget{dataWidget(w, cmp.Or(err, accessErr))}
}

// millisOf returns 0 for the zero time.
func millisOf(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func (s *source) keyPart(ctx context.Context, q query) []widget {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	key := q.name("key")
	item, err := s.data().Get(ctx, []byte(key))
	if errors.Is(err, client.ErrNotFound) {
		return missing("Key", nil, "There is no such key. It may have been deleted, or have expired.")
	} else if err != nil {
		return []widget{dataWidget(widget{Title: "Key", Facts: []fact{}}, err)}
	}
	return []widget{
		{Title: "Key", Facts: []fact{{"Name", keyCell(escapeName(key))}, {"Size", number(float64(len(item.Value)), size)},
			{"Written, and version", versionCell(item.Version)}, {"Expires", expiryCell(millisOf(item.Expires))}}},
		valueWidget("Value", item.Value, q),
		commandsWidget(4, command{"Read it", "vipkv kv get " + argument(key)}, command{"Change it", "vipkv kv put " + argument(key) + " VALUE"},
			command{"Delete it", "vipkv kv del " + argument(key)}),
	}
}
