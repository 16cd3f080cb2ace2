package input

import (
	"encoding/json"
	"strings"
	"testing"
)

type document struct {
	Name  string `json:"name"`
	Items []struct {
		Value *string `json:"value"`
		N     int     `json:"n"`
	} `json:"items"`
}

func decodeName(s string) (string, error) {
	var d document
	err := DecodeJSON([]byte(s), &d)
	return d.Name, err
}

func TestDecodeJSON(t *testing.T) {
	check(t, decodeName, map[string]string{
		"\ufeff{\"name\":\"a\"}\r\n":       "a",
		"\xff\xfe{\x00":                    "!UTF-16",
		" ":                                "!empty",
		"{\n\"name\":\n":                   "!line 2: the text ends",
		"{\"items\":[\n{},\n]}":            "!line 3: a comma comes before ']'",
		"{\"items\":[{},\n{\"value\":1}]}": "!line 2: items[1].value must be a string",
		"{\"items\":[{\"n\":\"1\"}]}":      "!line 1: items[0].n must be a whole number",
		"{\"name\":\"\",\n\"items\":{}}":   "!line 2: items must be an array",
		"[]":                               "!the document must be an object",
		"{\n\"nmae\":1}":                   `!line 2: unknown field "nmae"`,
		"{}\n\n{}":                         "!line 3: unexpected data",
		"{\n// note\n}":                    "!line 2: unexpected '/'; JSON has no comments",
		"{“name”:1}":                       "!straight double quotes",
		`{"name":群}`:                       "!unexpected '群'",
		"{\"name\":\xff}":                  "!not valid UTF-8",
		`{"name":"C:\文件"}`:                 `!\文 is not an escape`,
		`{"name":"\u00e9\d"}`:              `!\d is not an escape`,
		"{\"name\":\"C:\\u\"\n\n\n}":       `!line 1: \u needs four hexadecimal digits`,
		`{"name":"C:\dir"}`:                `!\d is not an escape`,
	})
}

func TestSecret(t *testing.T) {
	check(t, func(s string) (string, error) { return Secret([]byte(s)) }, map[string]string{
		"\ufeffvipkv1_a_b\r\n": "vipkv1_a_b", "tenant x created\ncredential: vipkv1_a_b\n": "vipkv1_a_b",
		`{"token":"vipkvjoin1_1_a"}`: "vipkvjoin1_1_a", "vipkv1_a vipkv1_a": "vipkv1_a", " other\n": "other",
		"vipkv1_a vipkv1_b": "!2 credentials", "\xff\xfev\x00": "!UTF-16",
	})
}

func TestClosest(t *testing.T) {
	closest := func(s string) (string, error) { return Closest(s, []string{"ts", "listen", "log-level"}), nil }
	check(t, closest, map[string]string{"log_level": "log-level", "LogLevel": "log-level", "lisetn": "listen", "id": "", "st": "ts", "colour": ""})
}

func FuzzJSON(f *testing.F) {
	for _, s := range []string{`{"items":[{"value":1}]}`, `{"name":"\ud83d"}`, `{"x":[1,]}`, "vipkv1_a"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if _, err := decodeName(s); err != nil && strings.Contains(err.Error(), "Go struct") && !strings.Contains(s, "Go") {
			t.Errorf("the error names a type: %v", err)
		}
		if b := []byte(s); json.Valid(b) {
			if i := LoneSurrogate(b); i >= 0 && !strings.HasPrefix(s[i:], `\u`) {
				t.Errorf("no escape at %d", i)
			}
			if strings.HasPrefix(s, "{") {
				RepeatedField(b) // must not panic
			}
			if name := RepeatedField([]byte(`{"a":` + s + `,"b":` + s + `,"A":1}`)); string(name) != "A" {
				t.Errorf("the repeated field is %q", name)
			}
		}
		if secret, err := Secret([]byte(s)); err == nil && len(secret) > len(s) {
			t.Errorf("secret %q", secret)
		}
	})
}
