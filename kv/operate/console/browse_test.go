package console

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/vipkv/vipkv/kv/client"
	visible "github.com/vipkv/vipkv/proto/printable"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// listerOf lists sorted names, at most pageMax in a call, and counts the calls and the names that they return.
func listerOf(all []string, pageMax int, calls, names *int, bounds ...string) lister[string] {
	l := lister[string]{name: func(name string) string { return name },
		read: func(_ context.Context, start, end string, limit int) ([]string, bool, error) {
			from, _ := slices.BinarySearch(all, start)
			to, _ := slices.BinarySearch(all, end)
			if end == "" {
				to = len(all)
			}
			n := min(to-from, limit, pageMax)
			*calls, *names = *calls+1, *names+n
			return all[from : from+n], from+n < to, nil
		}}
	for span := range slices.Chunk(bounds, 2) {
		l.spans = append(l.spans, &vipkvpb.NameSpan{Start: []byte(span[0]), End: []byte(span[1])})
	}
	return l
}

func TestPagesListEachReadableNameOnce(t *testing.T) {
	all := []string{"a", "b/", "b/1", "b/1\x00", "b/2", "b/secret/1", "b/t", "c/1", "d:1", "\xff", "\xff\xff"}
	for prefix, want := range map[string][]string{
		"":     {"b/", "b/1", "b/1\x00", "b/2", "b/t", "d:1", "\xff", "\xff\xff"},
		"b/":   {"b/", "b/1", "b/1\x00", "b/2", "b/t"},
		"c/":   nil,
		"\xff": {"\xff", "\xff\xff"},
	} {
		for _, pageMax := range []int{1, 2, 100} {
			l := listerOf(all, pageMax, new(0), new(0), "b/", "b/secret/", "b/secret0", "b0", "d", "")
			var got []string
			for from, more := "", true; more; more = from != "" {
				var rows []string
				rows, from, _ = l.page(t.Context(), prefix, from, 3)
				got = append(got, rows...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("prefix %q, %d in a call: %q", prefix, pageMax, got)
			}
		}
	}
}

func TestAPageReadsNoMoreOfALargeTenant(t *testing.T) {
	cost := func(n int) (calls, names int) {
		var all []string
		for _, prefix := range []string{"cart/", "session:", "user/"} {
			for i := range n {
				all = append(all, fmt.Sprintf("%s%06d", prefix, i))
			}
		}
		l := listerOf(all, 1000, &calls, &names, "", "")
		for prefix, want := range map[string][]string{"": {"cart/", "session:", "user/"}, "user/": nil} {
			rows, _, _ := l.page(t.Context(), prefix, "", browseRows)
			if found, _ := l.prefixes(t.Context(), prefix); len(rows) != browseRows || !slices.Equal(found, want) {
				t.Errorf("prefix %q: %d rows, and the prefixes %q", prefix, len(rows), found)
			}
		}
		return calls, names
	}
	smallCalls, smallNames := cost(300)
	if calls, names := cost(30_000); calls != smallCalls || names != smallNames {
		t.Errorf("%d calls for %d names, against %d for %d", calls, names, smallCalls, smallNames)
	}
}

func FuzzNamesSurviveALink(f *testing.F) {
	for _, name := range []string{"cart/1", `a\x41\`, "\xff\x00\u202e &=?#%+", "群聊", "\ufffd", "it's\n"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		_, params, _ := strings.Cut(nameCell("key", name).Link, "?")
		values, err := url.ParseQuery(params)
		if got := (query{Values: values}).name("key"); err != nil || got != name || !utf8.ValidString(values.Get("key")) {
			t.Errorf("%q has become %q: %v", name, got, err)
		}
		if word := quoted(name); visible.Line(word) != word {
			t.Errorf("a command would have %q", word)
		}
		unescapeName(name)
		valueWidget("", []byte(name), query{})
		messageOf("", client.Record{Body: []byte(name)}, nil)
	})
}

func TestValuesAreShownAsTextJSONOrHex(t *testing.T) {
	deep := strings.Repeat("[", 5000) + strings.Repeat("]", 5000)
	for _, c := range []struct{ value, as, want string }{
		{"one\ntwo", "", "one|two"},
		{`{"id":12345678901234567890}`, "", `{|  "id": 12345678901234567890|}`},
		{`{"id":1}`, "text", `{"id":1}`},
		{"\xff\x00a", "", "00000000  ff 00 61"},
		{"\xff\x00a", "text", `\xff\x00a`},
		{"ab", "JSON", "ab"},
		{deep, "", deep},
	} {
		w := valueWidget("", []byte(c.value), query{Values: url.Values{"as": {c.as}}})
		if got := strings.Join(w.Code, "|"); !strings.HasPrefix(got, c.want) {
			t.Errorf("%.20q as %q: %.60q", c.value, c.as, got)
		}
	}
	long := valueWidget("", []byte(strings.Repeat("群", 1<<18)), query{})
	if long.Note == "" || len(long.Code[0]) > valueBytesMax+len("…") || strings.Contains(long.Code[0], `\x`) {
		t.Errorf("a long value has %d bytes, and the note %q", len(long.Code[0]), long.Note)
	}
}

func TestARecordIsShownAsAMessage(t *testing.T) {
	names := map[string]string{"U01": "Ada"}
	m := messageOf("general", client.Record{Seq: 7, Sender: "U01", Body: []byte(`{"from":"U01","text":"a\nb"}`), State: client.RecordReplaced}, names)
	if m.Sender != "Ada" || m.User != "U01" || !slices.Equal(m.Lines, []string{"a", "b"}) || m.Raw || m.Mark != "edited" {
		t.Errorf("a message: %+v", m)
	}
	if m := messageOf("log", client.Record{Body: []byte(`{"text":5}`)}, nil); !m.Raw || m.Lines[0] != `{"text":5}` {
		t.Errorf("another body: %+v", m)
	}
}
