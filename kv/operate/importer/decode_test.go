package importer

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestEncodingsAndLineEnds(t *testing.T) {
	const chinese, german = table + "acme,客服,张三,1,1700000000,你好\n", table + "acme,c,Jörg,1,1700000000,hi\n"
	const want = `acme 客服 1 {"from":"张三","ts":1700000000,"text":"你好"}` + "\n"
	in := func(e encoding.Encoding, text string) string { return must(e.NewEncoder().String(text)) }
	for _, c := range []struct{ encoding, file, want string }{
		{"utf-8", in(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), chinese), want},
		{"utf-8", in(unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), chinese), want},
		{"gbk", in(utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), chinese), want},
		{"gbk", "\ufeff" + chinese, want},
		{"CP936", in(simplifiedchinese.GBK, chinese), want},
		{"gbk", in(simplifiedchinese.GBK, strings.ReplaceAll(chinese, "\n", "\r")), want},
		{"latin1", in(charmap.Windows1252, german), `acme c 1 {"from":"Jörg",`},
		{"utf-8", in(simplifiedchinese.GBK, chinese), "error: line 2: not valid UTF-8; name the file's encoding with --encoding"},
		{"gbk", table + "acme,c,\xff\xff,1,1700000000,hi\n", "error: line 2: not valid gbk"},
		{"gbk", chinese, "error: the file is UTF-8, not gbk"},
		{"latin1", german, "line 1: the file is also valid UTF-8"},
		{"utf-8", in(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), table+"acme,c,a,1,1700000000,") + "\x3d\xd8\n\x00", "line 2: a damaged character"},
		{"utf-8", strings.ReplaceAll(table+row+"acme,c,ada,2,never,hi\n", "\n", "\r"), stored + "error: line 3:"},
		{"utf-8", table + "acme,c,ada,1,1700000000,\"a\rb\"\n", `"text":"a\rb"`},
	} {
		if got := describe(reader{encoding: must(ParseEncoding(c.encoding))}, c.file); !strings.Contains(got, c.want) {
			t.Errorf("%s %q:\n%s", c.encoding, c.file, got)
		}
	}
	if _, err := ParseEncoding("ansi"); err == nil {
		t.Error("an unknown encoding was accepted")
	}
}

func TestDates(t *testing.T) {
	const same = "2023-11-14T14:13:00Z"
	for _, c := range []struct{ format, texts, want string }{
		{"", "2023/11/14 22:13", same}, {"", "2023.11.14 22:13:00", same}, {"", "2023年11月14日 22:13", same},
		{"", "14.11.2023 22:13", same}, {"", "11/14/2023 10:13\u202fPM", same}, {"", "Nov 14, 2023, 10:13 pm", same},
		{"", "Tue, 14 Nov 2023 14:13:00 GMT", same}, {"", "14-Nov-2023 09:43 -04:30", same},
		{"", "2023/1/2 12:05 AM", "2023-01-01T16:05:00Z"}, {"", "3.3.2023", "2023-03-02T16:00:00Z"},
		{"", "13/01/2024|01/02/2024", "2024-01-31T16:00:00Z"}, {"", "01/13/2024|01/02/2024", "2024-01-01T16:00:00Z"},
		{"", "01/02/2024 1:01:02 PM", "give --time-format '%d/%m/%Y %I:%M:%S %p' or '%m/%d/%Y %I:%M:%S %p'"},
		{"", "3.3.2024|1.2.2024", "is ambiguous"}, {"", "13/01/2024|01/13/2024", "another order than line 1"},
		{"", "2023/02/30", "no such day"}, {"", "2023/02/03 24:00", "no such day"}, {"", "14 Foo 2023", "no such day"},
		{"", "14.11.23 22:13", "give --time-format"},
		{"%d.%m.%y %H:%M", "14.11.23 22:13", same}, {"%Y%m%d%H%M", "202311142213", same}, {"%d/%m/%Y", same, same},
		{"%m/%d/%Y", "14/11/2023", "no such day"}, {"%d/%m/%Y", "14.11.2023", "does not match"},
	} {
		var format *TimeFormat
		if c.format != "" {
			format = must(ParseTimeFormat(c.format))
		}
		d, got := dates{}, ""
		for i, text := range strings.Split(c.texts, "|") {
			at, err := d.parse(i+1, text, format, time.FixedZone("", 8*3600))
			if got = timeText(at); err != nil {
				got = err.Error()
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q in the format %q: %s, want %s", c.texts, c.format, got, c.want)
		}
	}
	for _, format := range []string{"dd.MM.yyyy", "%d.%M.%Y %H:%M", "%Y-%m-%d %I:%M", "%Y-%m-%d %Q", "%Y-%m-%d %"} {
		if _, err := ParseTimeFormat(format); err == nil {
			t.Errorf("the format %q was accepted", format)
		}
	}
}

// An error for an ambiguous date offers formats, and these must read it.
func FuzzDates(f *testing.F) {
	f.Add("01/02/2024 1:01:02,5 PM +01", "%d.%m.%y %H:%M")
	f.Add("Tue, 14 Nov 2023 14:13:00 GMT", "%a, %d %b %Y %H:%M:%S %z")
	f.Add("0.1.0000 0:00 ", "0")
	usual := dates{}
	usual.compile()
	f.Fuzz(func(t *testing.T, text, formatText string) {
		d := usual
		if format, err := ParseTimeFormat(formatText); err == nil {
			_, _ = d.parse(1, text, format, nil)
		}
		if _, err := d.parse(1, text, nil, time.UTC); err != nil && strings.Contains(err.Error(), "is ambiguous: ") && !strings.Contains(text, "'") {
			format, err := ParseTimeFormat(strings.Split(err.Error(), "'")[1])
			if err != nil || !format.pattern.MatchString(text) {
				t.Errorf("%q: %v, %v", text, format, err)
			}
		}
	})
}

func TestColumnsAndGivenNames(t *testing.T) {
	const other = "Channel;Author;Message ID;Time, local;Content\nc;ada;1;1700000000;hi\n"
	all := must(ParseColumns([]string{"conversation=channel,from=Author,client id=Message ID", "ts=Time, local,text=Content"}))
	text := must(ParseColumns([]string{"text=body"}))
	for _, c := range []struct {
		r          reader
		file, want string
	}{
		{reader{tenant: "acme", columns: all}, other, stored},
		{reader{tenant: "acme", conversation: "c"}, "from,client_id,ts,text\nada,1,1700000000,hi", stored},
		{reader{tenant: "acme"}, object, stored},
		{reader{columns: text}, with(`"text"`, `"Body"`), stored},
		{reader{columns: text, extra: ExtraDrop}, with(`"text":"hi"`, `"text":"no","body":"hi"`), stored},
		{reader{columns: text, extra: ExtraKeep}, with(`"text":"hi"`, `"text":"no","body":"hi"`), `field "text" cannot be kept`},
		{reader{}, other, `found: "Channel", "Author", "Message ID", "Time, local", "Content"`},
		{reader{columns: all}, other, `the header has no column "tenant"; its columns are "Channel", "Author"`},
		{reader{columns: text}, table + row, `the header has no column "body"`},
		{reader{tenant: "globex"}, object, `the file has the tenant "acme", but --tenant is "globex"`},
		{reader{}, with("acme", "acme.") + "\n" + object, "line 2: the tenant differs from an earlier one only in punctuation"},
	} {
		if got := describe(c.r, c.file); !strings.Contains(got, c.want) {
			t.Errorf("%q:\n%s", c.file, got)
		}
	}
	for _, list := range []string{"Author=from", "from", "from=a,from=b", "from=a,text=A"} {
		if _, err := ParseColumns([]string{list}); err == nil {
			t.Errorf("%q was accepted", list)
		}
	}
}
