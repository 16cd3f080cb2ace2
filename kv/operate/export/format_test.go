package export

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
)

func sample(tb testing.TB, name string) string {
	b, err := os.ReadFile("testdata/" + name + ".ndjson")
	if err != nil {
		tb.Fatal(err)
	}
	return string(b)
}

// rewrite reads a file and writes it again. It returns the header and the other lines of the result.
func rewrite(file string) (header, rows string, err error) {
	r, err := NewReader(strings.NewReader(file))
	if err != nil {
		return "", "", err
	}
	var out strings.Builder
	w, _ := NewWriter(&out, r.Header.Version, r.Header.Tenant, r.Header.At) // a Builder does not fail
	if _, err = r.Copy(w); err == nil {
		_, err = w.End()
	}
	header, rows, _ = strings.Cut(out.String(), "\n")
	return header, rows, err
}

func TestSampleAndItsDamage(t *testing.T) {
	file := sample(t, "v1")
	checkSample(t, file, strings.Replace(file, `"version":1,`, `"version":5,`, 1), strings.Replace(file, "expires_ms", "expire_ms", 1))
}

func TestSampleWithConversationsAndItsDamage(t *testing.T) {
	file := sample(t, "v2")
	var damaged []string
	for from, to := range map[string]string{`"user":"ada"`: `"user":"zed"`, `"user":"zoe",`: ``, `"first_seq":4`: `"first_seq":5`,
		`"first_seq":4,`: ``, `"read_seq":2`: `"read_seq":3`, `"emptied","user"`: `"room/1","user"`, `,"members":3`: ``} {
		damaged = append(damaged, strings.Replace(file, from, to, 1))
	}
	checkSample(t, file, damaged...)
}

func TestSampleWithOriginalTimesAndItsDamage(t *testing.T) {
	file := sample(t, "v3")
	var damaged []string
	for _, to := range []string{"1599999999999", "-1", "1800000000000", "1.5", `"soon"`} {
		damaged = append(damaged, strings.Replace(file, "1600000060500", to, 1))
	}
	checkSample(t, file, damaged...)
}

func TestSampleWithAnnotationsAndItsDamage(t *testing.T) {
	file := sample(t, "v4")
	var damaged []string
	for from, to := range map[string]string{`"user":"bob"`: `"user":"abe"`, `1,"user":"bob"`: `2,"user":"bob"`, `"seq":1,"user":"bob",`: ``,
		`👍 🎉`: ``, `🎉`: strings.Repeat("🎉", 64), `Garden`: strings.Repeat("x", 4096), `"room/1","value"`: `"room/1","user":"ada","value"`,
		`1","value"`: `2","value"`, `,"annotations":4`: ``} {
		damaged = append(damaged, strings.Replace(file, from, to, 1))
	}
	checkSample(t, file, damaged...)
}

// The HTTP API prints numbers as strings, and so do scripts that build a file from its answers.
func TestSampleWithLabelsAndItsDamage(t *testing.T) {
	file := sample(t, "labels")
	var damaged []string
	for from, to := range map[string]string{`"greeting"`: `""`, `"photo"`: `"thread:1"`, `"photo","thread:1"`: `"thread:2"`,
		`["thread:1"]`: `["photo"]`, `["greeting"]`: `["a","b","c","d","e"]`} {
		damaged = append(damaged, strings.Replace(file, from, to, 1))
	}
	checkSample(t, file, damaged...)
}

func TestNumbersAsStrings(t *testing.T) {
	for _, name := range []string{"v1", "v2", "v3", "v4"} {
		header, want, _ := strings.Cut(sample(t, name), "\n")
		quoted := regexp.MustCompile(`\b":(\d+)`).ReplaceAllString(want, `":"$1"`)
		if _, rows, err := rewrite(header + "\n" + quoted); err != nil || rows != want || quoted == want {
			t.Errorf("%s: %v\n%s", name, err, rows)
		}
	}
}

func TestSampleWithStatesAndItsDamage(t *testing.T) {
	file := sample(t, "states")
	var damaged []string
	for from, to := range map[string]string{`"unread_from":6`: `"unread_from":10`, `"first":4`: `"first":3`, `"first":1`: `"first":0`,
		`"last":4`: `"last":10`, `"seq":8`: `"seq":5`, `"root":3`: `"root":5`, `"mention":true`: `"mention":false`, `"muted"`: `"mute"`,
		`"grüß"`: `"` + strings.Repeat("x", 1025) + `"`, `"value_base64"`: `"value":"","value_base64"`, `{"seq":5,"root":3}`: `null`} {
		damaged = append(damaged, strings.Replace(file, from, to, 1))
	}
	checkSample(t, file, damaged...)
}

func TestALongLineNamesTheLimit(t *testing.T) {
	header, _, _ := strings.Cut(sample(t, "v1"), "\n")
	_, _, err := rewrite(header + "\n" + strings.Repeat("x", lineBytesMax+1))
	if !errors.Is(err, ErrMalformed) || !strings.Contains(err.Error(), "line 2: the line is longer than the limit of 8MiB") {
		t.Error(err)
	}
}

// checkSample checks that a file is written again as it is, and that it is refused with any damage, such as the given ones.
func checkSample(t *testing.T, file string, damaged ...string) {
	_, want, _ := strings.Cut(file, "\n")
	if _, rows, err := rewrite("\ufeff" + strings.ReplaceAll(file, "\n", "\r\n\r\n")); err != nil || rows != want {
		t.Errorf("%v\n%s", err, rows)
	}
	lines := strings.SplitAfter(strings.TrimSpace(file), "\n")
	damaged = append(damaged, file+file, strings.Replace(file, "ü", "\xfc", 1),
		strings.Replace(file, `"value":`, `"value":"lost \",\"","V\u0061lue":`, 1))
	for i, line := range lines {
		damaged = append(damaged, strings.Join(lines[:i], ""), strings.Replace(file, line, "", 1), strings.Replace(file, line, line+line, 1))
	}
	for _, file := range damaged {
		if _, _, err := rewrite(file); !errors.Is(err, ErrMalformed) {
			t.Errorf("%v for\n%s", err, file)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(sample(f, "v1"))
	f.Add(sample(f, "v2"))
	f.Add(sample(f, "v3"))
	f.Add(sample(f, "v4"))
	f.Add(sample(f, "states"))
	f.Fuzz(func(t *testing.T, file string) {
		header, rows, err := rewrite(file)
		if err != nil {
			return
		}
		if _, again, err := rewrite(header + "\n" + rows); err != nil || again != rows {
			t.Errorf("%v: %q became %q", err, rows, again)
		}
	})
}
