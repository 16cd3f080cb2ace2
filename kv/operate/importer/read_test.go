package importer

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

const (
	object = `{"tenant":"acme","conversation":"c","from":"ada","client_id":"1","ts":1700000000,"text":"hi"}`
	table  = "tenant,conversation,from,client_id,ts,text\n"
	row    = "acme,c,ada,1,1700000000,hi\n"
	stored = `acme c 1 {"from":"ada","ts":1700000000,"text":"hi"}` + "\n"
)

func with(old, new string) string { return strings.Replace(object, old, new, 1) }

// describe returns a line for each message of a file, for each warning, and for the error.
func describe(r reader, file string) string {
	var b strings.Builder
	r.emit = func(m message) error {
		_, err := fmt.Fprintf(&b, "%s %s %s %s\n", m.tenant, m.conversation, m.clientID, m.body)
		return err
	}
	err := r.read(strings.NewReader(file))
	r.seen.close()
	for _, w := range r.warnings {
		fmt.Fprintln(&b, w)
	}
	if err != nil {
		fmt.Fprint(&b, "error: ", err)
	}
	return b.String()
}

func TestSpellingsOfOneMessage(t *testing.T) {
	const ts = "1700000000"
	for _, file := range []string{
		object, "\ufeff" + object + "\r\n", "\n\t" + object + "\n\u00a0\n", "[" + object + "]", "[\n" + object + "\n]\n",
		strings.NewReplacer("{", "{\n ", ",", ",\n ", "}", "\n}").Replace(object),
		with(`"1"`, "1"), with("client_id", "Client_ID"), with(ts, `"`+ts+`"`), with(ts, ts+".0"), with(ts, "1.7e9"),
		with(ts, `"2023-11-14T22:13:20Z"`), with(ts, `"2023-11-14 23:13:20+01"`),
		table + row, "\ufeff" + strings.ReplaceAll(table+row, "\n", "\r\n"), "sep=;\n" + strings.ReplaceAll(table+row, ",", ";"),
		strings.ReplaceAll(table+row, ",", "\t"), strings.ReplaceAll(table+row, ",", ", "), table + "\n,,,,,\n" + row + table,
		strings.ReplaceAll(table+row, "\n", ",,\n"), "Text,TS,Client ID,From,Conversation,Tenant\n\"hi\",1700000000,1,ada,c,acme",
		"\t" + strings.ReplaceAll(table+","+row, ",", "\t"),
	} {
		if got := describe(reader{}, file); got != stored {
			t.Errorf("%q:\n%s", file, got)
		}
	}
}

func TestWarningsAndErrors(t *testing.T) {
	for file, want := range map[string]string{
		with("1700000000", "1700000000123"):                  stored + "line 1: ts is in milliseconds",
		with("1700000000", "1700000000.5"):                   stored + "line 1: ts has a fraction",
		with("1700000000", "17000000000"):                    "not a plausible number",
		"\n" + with("hi", `hi \ud83d`):                       "hi \ufffd\"}\nline 2: half of a character",
		"Messages of May\n\n" + table + row:                  stored + "line 1: text above the header",
		table + "acme,c ,ada,1,1700000000,hi":                stored + "line 2: space around the cell of conversation",
		with(`"1"`, "12345678901234567891"):                  "acme c 12345678901234567891 ",
		table + "acme,c,ada,1,1700000000,\"a,\n\"\"b\"\"\"":  `"text":"a,\n\"b\""`,
		"\xff\xfe{\x00":                                      "error: line 1: the object is not closed",
		with(`"c"`, `"é"`) + "\n" + with(`"c"`, `"e\u0301"`): "line 2: the conversation differs from an earlier one",
		table + "acme,c,ada,1.0,1700000000,hi":               "line 2: client_id ends in .0",
		"PK\x03\x04":                                         "error: this is a ZIP archive or a spreadsheet",
		with(`"hi"`, "null"):                                 `error: line 1: field "text" is null`,
		with(`"1"`, "1.5e3"):                                 `error: line 1: field "client_id" is 1.5e3`,
		with(`"hi"`, `"hi","reply_to":"0"`):                  `error: line 1: unknown field "reply_to"; --extra keep`,
		with(`"hi"`, `"hi","Text":"x"`):                      `error: line 1: field "Text" appears twice`,
		with(`"text"`, `"txt"`):                              `error: line 1: no field "text", but one named "txt"`,
		with("acme", "Acme"):                                 `error: line 1: tenant "Acme": `,
		with("1700000000", `"2023-11-14 22:13:20"`):          "--time-zone",
		object + ",\n":                                       `error: line 1: "," follows the object`,
		"[\n" + object + ",\n]":                              "error: line 3: a comma comes before",
		"[\n" + object + ",\n":                               "error: line 3: the file ends before the ]",
		"[" + object + "\n" + object + "]":                   "error: line 2: a comma or ]",
		"[\n{\n\"a\":1,\n}]":                                 "error: line 4: a comma comes before '}'",
		"[1]":                                                "error: line 1: the array must hold messages",
		row + table:                                          "error: line 1: this is neither JSON nor the header",
		"tenant,conversation,text\n":                         `error: line 1: the header has no column "from"`,
		table + row + "acme,c,ada,2,1700000000,hi, Bob\n":    "error: line 3: the row has 7 cells",
		table + "acme,c,ada,1,1700000000\n":                  "error: line 2: the row has 5 cells",
		table + "acme,c,ada,1,1700000000,\"hi\n" + row:       "error: line 2: a double quote",
		table + "acme,c,ada,1,1700000000,caf\xe9\n":          "error: line 2: not valid UTF-8",
		table + "acme,c,ada,1.23457E+17,1700000000,hi\n":     "a spreadsheet has rounded",
		table + "acme,c,ada,1,20231114,hi\n":                 `error: line 2: field "ts": "20231114" is not a time`,
		table + "acme,c,ada,1,01/02/2024,hi\n":               "is ambiguous",
		table + "\"" + strings.Repeat(row, 100_000):          "error: line 2: the row is longer",
		"[" + with("hi", strings.Repeat("x", 3<<20)):         "error: line 1: the message is longer",
	} {
		if got := describe(reader{}, file); !strings.Contains(got, want) {
			t.Errorf("%.200q:\n%.300s\nwant %s", file, got, want)
		}
	}
}

func TestFurtherFieldsAndZones(t *testing.T) {
	file := with(`"hi"`, `"hi","z":{"n": 12345678901234567891},"a":"\u003c"`)
	want := strings.Replace(stored, "}", `,"a":"<","z":{"n":12345678901234567891}}`, 1)
	if got := describe(reader{extra: ExtraKeep}, file); got != want {
		t.Errorf("keep: %s", got)
	}
	if got := describe(reader{extra: ExtraDrop}, file); got != stored {
		t.Errorf("drop: %s", got)
	}
	if got := describe(reader{zone: time.FixedZone("", 3600)}, with("1700000000", `"2023-11-14 23:13:20"`)); got != stored {
		t.Errorf("zone: %s", got)
	}
}

// Streams hold these bytes, and a later import compares them (I3).
func TestBodyIsStable(t *testing.T) {
	want := `{"from":"ada","ts":1700000000,"text":"<é>& \u2028\n\u0001/"}`
	if got := describe(reader{}, with("hi", `<\u00e9>& \u2028\u000a\u0001\/`)); got != "acme c 1 "+want+"\n" {
		t.Error(got)
	}
}

func FuzzRead(f *testing.F) {
	for _, file := range []string{object + "\n" + object, "[" + object + "," + object + "]", table + row, with(`"hi"`, `"\ud83d","x":[1]`)} {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file string) {
		n := 0
		err := (&reader{extra: ExtraKeep, emit: func(m message) error {
			if n++; !json.Valid(m.body) || !utf8.Valid(m.body) || m.clientID == "" || m.line < 1 {
				t.Errorf("%+v", m)
			}
			return nil
		}}).read(strings.NewReader(file))
		var items []json.RawMessage
		if err == nil && json.Unmarshal([]byte(file), &items) == nil && len(items) != n {
			t.Errorf("%d of %d messages", n, len(items))
		}
	})
}

// An export without quoting is valid CSV if one text begins with a double quote and a later one ends with it.
func TestRowsInsideACellGetAWarning(t *testing.T) {
	const warning = "line 2: a cell in double quotes seems to contain further rows"
	for text, want := range map[string]bool{
		"\"I think\nacme,c,ada,2,1700000000,therefore I am\"": true,
		"\"one,\ntwo, three, four, five, six\"":               false,
	} {
		if got := describe(reader{}, table+"acme,c,ada,1,1700000000,"+text); strings.Contains(got, warning) != want {
			t.Errorf("%q:\n%s", text, got)
		}
	}
}
