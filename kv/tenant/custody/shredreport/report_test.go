package shredreport

import (
	"bytes"
	"os"
	"reflect"
	"strings"
	"testing"
)

// sample returns a report that a cluster has signed. It must stay valid.
func sample(t testing.TB) []byte {
	b, err := os.ReadFile("testdata/report-1.json")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestOnlyWhiteSpaceMayChange(t *testing.T) {
	text := string(sample(t))
	for _, same := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
		if r, _, err := Open([]byte(same)); err != nil || r.Tenant != "acme" || r.Final {
			t.Fatalf("%v, %v", r, err)
		}
	}
	for _, change := range [][2]string{
		{`"final": false`, `"final": true`},
		{`"acme"`, `"other"`},
		{`"report": {`, `"report": {"final": true}, "report": {`},
		{`"report": {`, `"note": "approved", "report": {`},
		{`report-1`, `report-2`},
		{text, ""},
	} {
		if _, _, err := Open([]byte(strings.Replace(text, change[0], change[1], 1))); err == nil {
			t.Errorf("accepted with %q", change[1])
		}
	}
}

// Whatever is accepted says what was signed.
func FuzzOpen(f *testing.F) {
	want, signer, err := Open(sample(f))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(sample(f))
	f.Fuzz(func(t *testing.T, content []byte) {
		r, by, err := Open(content)
		if err == nil && bytes.Equal(by.Raw, signer.Raw) && !reflect.DeepEqual(r, want) {
			t.Errorf("accepted %v", r)
		}
	})
}
