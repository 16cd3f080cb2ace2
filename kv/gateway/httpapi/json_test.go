package httpapi

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestCountObjects(t *testing.T) {
	for text, want := range map[string]int{
		``: 0, `{}`: 0, `{"a":1,"b":2}`: 0, `{"a":{}}`: 1, `{"a":[{},{},{}]}`: 3, `{"a":["x","y"]}`: 2, `{"a":[{"b":{}}]}`: 2,
		`{"a":"[{,\"[{,","b":"\\","c":[1]}`: 1, `{"a":"open`: 0, `]]},{"a":[1]}`: 1,
		`{` + strings.Repeat(`"k":"v",`, 99) + `"k":"v"}`: 100 - fieldsMax,
	} {
		if got, err := countObjects([]byte(text)); got != want || err != nil {
			t.Errorf("%s: got %d %v, want %d", text, got, err, want)
		}
	}
}

// The count is never below what the decoder makes.
func FuzzCountObjects(f *testing.F) {
	f.Add([]byte(`{"mutations":[{"key":"\"[","add":"1"},{}],"appends":[{"records":[{"clientId":"\\"},{}]}]}`))
	f.Add([]byte(`{"conditions":[{},{}],"appends":[{"records":[{"clientId":"\\"},{"clientId":"\"]"},{}]}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		counted, err := countObjects(text)
		var r vipkvpb.CommitRequest
		if protojson.Unmarshal(text, &r) != nil {
			return
		}
		made := len(r.Mutations) + len(r.Conditions) + len(r.Unchanged) + len(r.Appends)
		for _, a := range r.Appends {
			made += len(a.Records)
		}
		if err != nil || counted < made {
			t.Errorf("counted %d of %d: %v", counted, made, err)
		}
	})
}
