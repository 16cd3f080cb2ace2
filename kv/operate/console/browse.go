package console

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The pages of a tenant's data read a bounded number of rows from a given name on. They never count, so their cost does not
// depend on the size of the tenant. Their calls are billed to the tenant like any other.
const (
	browseRows     = 50
	browseBytes    = 512 << 10
	browseInterval = 5 * time.Second
	tailInterval   = time.Second
	// The search for prefixes makes at most prefixCalls calls, for prefixRows names each.
	prefixCalls, prefixRows = 12, 20
	// prefixSeparators end the parts of a name.
	prefixSeparators = "/:"
	// importPrefix begins the keys in which vipkv import keeps its catalogue.
	importPrefix = "vipkv-import/"
)

// data returns the client with a tenant's credential, or nil.
func (s *source) data() *client.Client {
	if s.isTenant.Load() {
		return s.cfg.Client
	}
	return s.cfg.Data
}

func (s *source) access(ctx context.Context) (*vipkvpb.Access, error) {
	access, err := fetch(ctx, &s.cache, "access", every(browseInterval, s.data().Access))
	if access != nil {
		s.ownTenant.Store(&access.Tenant)
	}
	return access, err
}

// dataTenant returns the name for the menu of the data's pages, or "" if the console has no tenant's credential.
func (s *source) dataTenant(ctx context.Context) string {
	if s.data() == nil {
		return ""
	}
	if name := s.ownTenant.Load(); name != nil { // so a page of the cluster adds nothing to the tenant's calls
		return *name
	}
	ctx, cancel := context.WithTimeout(ctx, patience) // a page of the cluster does not wait for it
	defer cancel()
	access, _ := s.access(ctx) // the pages of the data show the error
	return cmp.Or(access.GetTenant(), "tenant")
}

// dataHome returns the first page of a tenant's console: its streams if it has no keys besides those of imports, and otherwise its
// keys. The browser asks again at each refresh, so the choice stays once the tenant has data.
func (s *source) dataHome(ctx context.Context) string {
	if name := s.home.Load(); name != nil {
		return *name
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	access, _ := s.access(ctx) // the page shows this error, and those below
	for _, from := range []string{"", string(client.PrefixEnd([]byte(importPrefix)))} {
		items, _, err := s.keyLister(access, true).page(ctx, "", from, 1)
		if err != nil {
			return "keys"
		} else if len(items) > 0 && !strings.HasPrefix(string(items[0].Key), importPrefix) {
			s.home.Store(new("keys"))
			return "keys"
		}
	}
	if streams, _, _ := s.streamLister(access).page(ctx, "", "", 1); len(streams) == 0 {
		return "keys"
	}
	s.home.Store(new("streams"))
	return "streams"
}

// dataWidget adds the outcome of a read to its widget. While the cluster does not answer, the browser keeps what it has.
func dataWidget(w widget, err error) widget {
	if w.Keep = unanswered(err); w.Keep {
		w.Error = failure(err)
	} else if err != nil {
		w.Error, w.Empty = "Refused: "+errorText(err), "Nothing to show."
	}
	return w
}

// lister lists keys or streams within what a role may read.
type lister[T any] struct {
	spans []*vipkvpb.NameSpan
	// read returns up to limit rows from a span. If more is true, it returns at least one.
	read func(ctx context.Context, start, end string, limit int) (rows []T, more bool, err error)
	name func(T) string
}

// page returns the first rows that have a prefix and are not before from. next is where the following page starts, or "".
func (l lister[T]) page(ctx context.Context, prefix, from string, limit int) (rows []T, next string, err error) {
	for _, span := range l.spans {
		start, end := max(prefix, from, string(span.Start)), string(client.PrefixEnd([]byte(prefix)))
		if len(span.End) > 0 && (end == "" || string(span.End) < end) {
			end = string(span.End)
		}
		if end != "" && start >= end {
			continue
		}
		part, more, err := l.read(ctx, start, end, limit+1-len(rows)) // one more shows that there is a next page
		if err != nil {
			return nil, "", err
		}
		if rows = append(rows, part...); len(rows) > limit {
			return rows[:limit], l.name(rows[limit]), nil
		} else if more {
			return rows, l.name(rows[len(rows)-1]) + "\x00", nil
		}
	}
	return rows, "", nil
}

// prefixes returns the first prefixes that are one part longer than the given one. It skips the names that have each.
func (l lister[T]) prefixes(ctx context.Context, prefix string) (found []string, err error) {
	from := prefix
	for range prefixCalls {
		rows, next, err := l.page(ctx, prefix, from, prefixRows)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			name := l.name(row)
			if i := strings.IndexAny(name[len(prefix):], prefixSeparators); i >= 0 && name >= from {
				found = append(found, name[:len(prefix)+i+1])
				from = string(client.PrefixEnd([]byte(found[len(found)-1])))
			}
		}
		if from = max(from, next); next == "" || len(found) >= prefixCalls {
			break
		}
	}
	return found[:min(len(found), 2*prefixCalls)], nil
}

// browseWidget returns the frame of a list: the field for the prefix, links to shorter and longer prefixes, and to other pages.
func browseWidget(title string, q query, access *vipkvpb.Access, longer []string, next string) widget {
	prefix := q.name("prefix")
	to := func(prefix string) string { return link(q.page, "prefix", escapeName(prefix)) }
	w := widget{Title: title, Search: &search{Label: "Prefix", Value: q.Get("prefix"), Link: "#/" + q.page + "?prefix="},
		Chips: []choice{{"all", to(""), prefix == ""}}}
	if role := access.GetRole(); role != "" {
		w.Note = "Only those that the role " + role + " may read."
	}
	for i := range len(prefix) {
		if last := i == len(prefix)-1; last || strings.IndexByte(prefixSeparators, prefix[i]) >= 0 && len(w.Chips) < prefixCalls {
			w.Chips = append(w.Chips, choice{printable([]byte(prefix[:i+1])), to(prefix[:i+1]), last})
		}
	}
	for _, p := range longer {
		w.Chips = append(w.Chips, choice{Text: printable([]byte(p)), Link: to(p)})
	}
	if q.Get("from") != "" {
		w.Turn = append(w.Turn, choice{Text: "First page", Link: q.with("from", "")})
	}
	if next != "" {
		w.Turn = append(w.Turn, choice{Text: "Next page", Link: q.with("from", escapeName(next))})
	}
	return w
}

// nameCell links to the page of a key or a stream.
func nameCell(kind, name string) cell {
	return cell{Text: printable([]byte(name)), Style: "key", Link: link(kind, kind, escapeName(name))}
}
