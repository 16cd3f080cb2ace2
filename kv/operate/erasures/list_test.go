package erasures

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/position"
	"github.com/vipkv/vipkv/proto/input"
)

func TestRead(t *testing.T) {
	const at, bob = "2026-12-27T09:29:34Z", `"bob" 2026-12-27T09:29:34Z;`
	early, late := position.Of(nil, 5).Format("bob"), position.Of(nil, 9).Format("bob")
	own := position.Of(nil, 5).Format("'bob")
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
		"Erased users\nuser,time":                                                  `only "Erased users"; add its time, or remove it if it is a title`,
		"bob,now":                                                                  `line 1: "now" is not a time`,
		"bob,2026-12-27":                                                           `line 1: "2026-12-27" has no time zone`,
		"bob ," + at:                                                               `line 1: the user "bob " begins or ends with white space`,
		"b\xf6b," + at:                                                             "must be valid UTF-8",
		"," + at:                                                                   "must not be empty",
		"user,time,ticket\nbob," + at + ",T-17":                                    `line 1: the header has the unknown column "ticket"`,
		"time,user\n" + at + ",bob":                                                "line 1: the header's columns must be in the order user,time,position",
		"user,time\n\ufeffuser,time\nbob," + at:                                    bob,
		"\"a\nb\"," + at + "\nbob,now":                                             `line 3: "now" is not a time`,
		"bob," + at + "\n\"open," + at:                                             "line 2: extraneous or missing",
		"bob," + strings.Repeat("x", 9000):                                         `line 1: the field that begins with "` + strings.Repeat("x", 40) + `" is not a time`,
		"'bob," + at + "," + early:                                                 bob + early,
		"'bob," + at + ",escaped":                                                  bob,
		"'bob," + at:                                                               `"'bob" ` + at + ";",
		"'bob," + at + "," + own:                                                   `"'bob" ` + at + ";" + own,
		"\"bob\",\"" + at + "\"\r\r\n":                                             bob,
		"user,time\rbob," + at:                                                     "lines end with CR alone",
		"+49," + at:                                                                `"+49" ` + at + ";",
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

// endless repeats a text, and counts the bytes that were read.
type endless struct {
	text []byte
	read int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.text[e.read%len(e.text):])
	e.read += n
	return n, nil
}

// allocated returns the bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestEndlessInputIsRefused(t *testing.T) {
	for text, want := range map[string]struct {
		err     string
		readMax int
	}{
		"\x00":                       {"line 1: it is longer than 64KiB", headBytes},
		"yes\n":                      {"line 1: the columns must be", headBytes},
		"\n":                         {"limit of 1GiB", listBytesMax + headBytes},
		"bob,2026-12-27T09:29:34Z\n": {"limit of 1GiB", listBytesMax + headBytes},
	} {
		in := &endless{text: bytes.Repeat([]byte(text), 10_000)}
		var err error
		used := allocated(func() { _, err = Read(in) })
		if err == nil || !strings.Contains(err.Error(), want.err) || in.read > want.readMax || used > spoolMemoryBytes {
			t.Errorf("%q: %v, after reading %d bytes and allocating %d", text, err, in.read, used)
		}
	}
}

// The input goes wrong after the head, which is checked as it arrives.
func TestEndlessWrongInputAfterValidLinesIsRefusedEarly(t *testing.T) {
	const valid = 50_000
	head, random := longList(valid), make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // it does not fail
	for name, text := range map[string]string{
		"random bytes":     string(random),
		"zeros":            "\x00",
		"one line":         "x",
		"an open quote":    "\"\n\n\n,",
		"UTF-16":           "b\x00;\x001\x00\n\x00",
		"a wrong time":     "bob;now\n",
		"another's syntax": `{"user":"bob"}` + "\n",
	} {
		in := &endless{text: bytes.Repeat([]byte(text), len(random)/len(text))}
		_, err := Read(io.MultiReader(strings.NewReader(head), in))
		if !strings.HasPrefix(fmt.Sprint(err), fmt.Sprint("line ", valid+1, ":")) || in.read > 2*spoolBlockBytes {
			t.Errorf("%s: %.200v, after %d wrong bytes", name, err, in.read)
		}
	}
}

// A sample may begin inside an id with line breaks, and then looks wrong.
func TestMisleadingSamplesLoseNoLines(t *testing.T) {
	const n = 60_000
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "\"%d%s\",1798363774\n", i, strings.Repeat("\nx", 20))
	}
	if users, err := Read(strings.NewReader(b.String())); len(users) != n {
		t.Errorf("%d of %d users: %v", len(users), n, err)
	}
}

// longList returns n lines with different users.
func longList(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "user-%d;2026-12-27T09:29:34Z\n", i)
	}
	return b.String()
}

func fileWith(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "erased.csv")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func readFile(path string) ([][]Entry, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f)
}

func TestLongListIsReadWholeFromAnySource(t *testing.T) {
	const n = 50_000
	content := longList(n)
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	if _, err := io.WriteString(w, content); err != nil || w.Close() != nil {
		t.Fatal("cannot compress the list")
	}
	for name, read := range map[string]func() ([][]Entry, error){
		"file": func() ([][]Entry, error) { return readFile(fileWith(t, content)) },
		"gzip": func() ([][]Entry, error) { return readFile(fileWith(t, compressed.String())) },
		"pipe": func() ([][]Entry, error) { return Read(strings.NewReader(content)) },
	} {
		if users, err := read(); len(users) != n || users[n-1][0].Line != n {
			t.Errorf("%s: %d users, %v", name, len(users), err)
		}
	}
	if users, err := Read(bytes.NewReader(compressed.Bytes()[:compressed.Len()-4])); err == nil {
		t.Errorf("a gzip file that is cut off has %d users", len(users))
	}
	if users, err := Read(strings.NewReader(content + "bob;now")); users != nil || !strings.Contains(fmt.Sprint(err), "line 50001") {
		t.Errorf("with a wrong last line: %d users, %v", len(users), err)
	}
}

// Blank lines make the list long without many users.
func TestPipeTakesAListOfOver128MiB(t *testing.T) {
	padding := strings.Repeat(" ", 60_000) + "\n"
	middle := io.LimitReader(&endless{text: []byte(padding)}, int64(2500*len(padding)))
	users, err := Read(io.MultiReader(strings.NewReader(longList(2)), middle, strings.NewReader("bob;1798363774")))
	if len(users) != 3 || users[2][0].Line != 2503 {
		t.Errorf("the list has %v: %v", users, err)
	}
}

func TestSpoolLeavesNoIDsOnTheDisk(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	content := longList(150_000) + "the-last-user"
	s := &spool{memoryLeft: 300 << 10}
	defer s.close()
	for block := range slices.Chunk([]byte(content), spoolBlockBytes) {
		if err := s.add(block); err != nil {
			t.Fatal(err)
		}
	}
	if s.blocks[0].content == nil || s.file == nil {
		t.Fatal("the blocks are not in both the memory and a file")
	}
	for range 2 {
		if got, err := io.ReadAll(s.open()); err != nil || string(got) != content {
			t.Errorf("read %d of %d bytes: %v", len(got), len(content), err)
		}
	}
	stored, _ := io.ReadAll(io.NewSectionReader(s.file, 0, s.fileBytes))
	if names, _ := os.ReadDir(dir); len(names) > 0 || len(stored) == 0 || bytes.Contains(stored, []byte("last-user")) {
		t.Errorf("the file is readable, or has a name: %v", names)
	}
	if err := s.file.Truncate(s.fileBytes - 1); err != nil {
		t.Fatal(err)
	}
	if err := newScanner(s.open()).each(func(Entry) {}); !strings.Contains(fmt.Sprint(err), "temporary file") {
		t.Errorf("after the file was cut off: %v", err)
	}

	t.Setenv("TMPDIR", filepath.Join(dir, "missing"))
	if err := new(spool).add([]byte("bob")); !strings.Contains(fmt.Sprint(err), "TMPDIR") {
		t.Errorf("without a temporary directory: %v", err)
	}
}

func logUser(path, user, place string) error {
	l, err := OpenLog(path, user)
	if err != nil {
		return err
	}
	defer l.Close()
	return l.Add(time.Unix(1798363774, 0), place)
}

func TestLogCostsTheSameForAnyLength(t *testing.T) {
	var costs []uint64
	for _, n := range []int{10_000, 100_000} {
		path := fileWith(t, longList(n))
		costs = append(costs, allocated(func() {
			if err := logUser(path, "a\nb", ""); err != nil {
				t.Fatal(err)
			}
		}))
		err := logUser(path, "bob", "")
		if users, readErr := readFile(path); err != nil || len(users) != n+2 {
			t.Errorf("%d of %d users: %v, %v", len(users), n+2, err, readErr)
		}
	}
	if costs[1] > 2*costs[0] {
		t.Errorf("the erasures have allocated %d bytes", costs)
	}
	if err := logUser(fileWith(t, longList(10_000)+"bob;2026-1"), "ada", ""); !strings.Contains(fmt.Sprint(err), "last line") {
		t.Errorf("after an interrupted write: %v", err)
	}
}

func TestLoggedIDsStayTextInASpreadsheet(t *testing.T) {
	escaped := []string{"=1+1", "+4915112345678", "-x", "@ada", "\t=1", "'ada", "007", "1234567890123456789", "1e5", "1.5", "mar-1", "12:30 pm", "TRUE"}
	plain := []string{"ada", "april", "user101", "a=1", "o'hara", "李雷", "550e8400-e29b-41d4-a716-446655440000", "7@example.com"}
	for _, user := range slices.Concat(escaped, plain) {
		for _, place := range []string{"", position.Of(nil, 5).Format(user)} {
			path := fileWith(t, "")
			if err := logUser(path, user, place); err != nil {
				t.Fatal(err)
			}
			content, _ := os.ReadFile(path)
			cell := strings.TrimPrefix(strings.TrimPrefix(string(content), header+"\n"), `"`)
			if strings.HasPrefix(cell, "'"+user) != slices.Contains(escaped, user) {
				t.Errorf("the line of %q is %q", user, cell)
			}
			if users, err := readFile(path); len(users) != 1 || users[0][0].User != user || users[0][0].Position != place {
				t.Errorf("%q is read as %v: %v", content, users, err)
			}
		}
	}
}

// parse returns all entries of a file's content.
func parse(content []byte) (entries []Entry, err error) {
	if content, err = input.Text(content); err == nil {
		err = newScanner(bytes.NewReader(content)).each(func(e Entry) { entries = append(entries, e) })
	}
	return entries, err
}

// Whatever a file has, a log either refuses it and leaves it alone, or adds exactly one entry.
func FuzzLog(f *testing.F) {
	for _, content := range []string{"", "user;time\r\nada;2026-12-27T09:29:34Z", "\"open", "\x1f\x8b"} {
		for _, user := range []string{"bob", " a,\"b;\n", "a\r\nb", "user", "=1+1", "'x"} {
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
