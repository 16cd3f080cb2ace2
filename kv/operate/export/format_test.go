package export

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func sample(tb testing.TB) string {
	b, err := os.ReadFile("testdata/v1.ndjson")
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
	w, _ := NewWriter(&out, r.Header.Tenant, r.Header.At) // a Builder does not fail
	if _, err = r.Copy(w); err == nil {
		_, err = w.End()
	}
	header, rows, _ = strings.Cut(out.String(), "\n")
	return header, rows, err
}

func TestSampleAndItsDamage(t *testing.T) {
	file := sample(t)
	_, want, _ := strings.Cut(file, "\n")
	if _, rows, err := rewrite("\ufeff" + strings.ReplaceAll(file, "\n", "\r\n\r\n")); err != nil || rows != want {
		t.Errorf("%v\n%s", err, rows)
	}
	lines := strings.SplitAfter(strings.TrimSpace(file), "\n")
	damaged := []string{file + file, strings.Replace(file, `"version":1,`, `"version":2,`, 1),
		strings.Replace(file, "expires_ms", "expire_ms", 1), strings.Replace(file, "ü", "\xfc", 1),
		strings.Replace(file, `"value":`, `"value":"lost \",\"","V\u0061lue":`, 1)}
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
	f.Add(sample(f))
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
