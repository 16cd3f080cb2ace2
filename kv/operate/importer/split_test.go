package importer

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
)

func FuzzSplit(f *testing.F) {
	for _, seed := range []string{`{}`, `[ ]`, `{"a":1,"a" : [1, {"b":"]}\\"}] ,"\u0062":"\ud83d\"",` + "\n" + `"":null}`, `[-1e3,"é\n",true,[[]],{}]`, "[\"\xff\"]"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if !json.Valid(b) || b[0] != '{' && b[0] != '[' {
			return
		}
		var want []field
		d := json.NewDecoder(bytes.NewReader(b))
		for must(d.Token()); d.More(); {
			var part field
			if b[0] == '{' {
				part.name = must(d.Token()).(string)
			}
			if must(0, d.Decode(&part.raw)); part.isText() {
				must(0, json.Unmarshal(part.raw, &part.text))
			}
			want = append(want, part)
		}
		split := map[byte]func([]byte) []field{'{': splitObject, '[': splitArray}[b[0]]
		if got := split(b); len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
