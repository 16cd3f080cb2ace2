package erasures

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/position"
)

func TestRead(t *testing.T) {
	const at, bob = "2026-12-27T09:29:34Z", `"bob" 2026-12-27T09:29:34Z;`
	early, late := position.Of(nil, 5).Format("bob"), position.Of(nil, 9).Format("bob")
	for content, want := range map[string]string{
		"user,time,position\nbob," + at + "," + early + "\nbob," + at + ", " + late + "\nbob," + at + "," + early: bob + early + bob + late,

		"ada," + at + "," + early: "is not from an erasure of this user",
		"bob," + at + ",shop":     "is not from an erasure of this user",
		"bob," + at:               bob,
		"\ufeffUser;Time\r\n;\r\nbob;2026-12-27 10:29:34+01;\r\n": bob,
		"\nbob\t1798363774\n": bob,
		"bob,2026-01-01T00:00Z\nuser,time\nbob, " + at + "\nbob,2026-02-01T00:00Z": bob,
		"a;b," + at + "\n\n\" c,\"," + at:                                          `"a;b" ` + at + `;" c," ` + at + ";",
		"user," + at:                                                               `"user" ` + at + ";",
		"user,time\nbob\n":                                                         "line 2: the columns must be user and time",
		"bob," + at + ",shop,1":                                                    "line 1: the columns must be user and time",
		"bob\x00," + at:                                                            "has a control character",
		"bob,now":                                                                  `line 1: "now" is not a time`,
		"bob,2026-12-27":                                                           `line 1: "2026-12-27" has no time zone`,
		"bob ," + at:                                                               `line 1: the user "bob " begins or ends with white space`,
		"b\xf6b," + at:                                                             "must be valid UTF-8",
		"," + at:                                                                   "must not be empty",
		"\xff\xfeb\x00":                                                            "UTF-16",
	} {
		entries, err := Read(strings.NewReader(content))
		got := ""
		for _, e := range slices.Concat(entries...) {
			got += fmt.Sprintf("%q %s;", e.User, FormatTime(e.Time)) + e.Position
		}
		if err == nil && got != want || err != nil && (got != "" || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %s, %v; want %s", content, got, err, want)
		}
	}
}

// Whatever a file has, a log either refuses it and leaves it alone, or adds exactly one entry.
func FuzzLog(f *testing.F) {
	for _, content := range []string{"", "user;time\r\nada;2026-12-27T09:29:34Z", "\"open", "\x1f\x8b"} {
		for _, user := range []string{"bob", " a,\"b;\n", "a\r\nb", "user"} {
			f.Add(content, user)
		}
	}
	f.Fuzz(func(t *testing.T, content, user string) {
		path, at := filepath.Join(t.TempDir(), "erased.csv"), time.Unix(1798363774, 5000007)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		before, unreadable := parse([]byte(content))
		l, err := OpenLog(path, user)
		if err != nil {
			if after, _ := os.ReadFile(path); string(after) != content || user == "bob" && unreadable == nil && len(before) > 0 {
				t.Fatalf("%v, and the file has %q", err, after)
			}
			return
		}
		defer l.Close()
		place := position.Of(nil, 5).Format(user)
		if err := l.Add(at, place); err != nil {
			t.Fatal(err)
		}
		after, _ := os.ReadFile(path)
		got, err := parse(after)
		same := func(a, b Entry) bool { return a.User == b.User && a.Time.Equal(b.Time) && a.Position == b.Position }
		if err != nil || !slices.EqualFunc(got, append(before, Entry{User: user, Time: at, Position: place}), same) {
			t.Errorf("%q has %v: %v", after, got, err)
		}
	})
}
