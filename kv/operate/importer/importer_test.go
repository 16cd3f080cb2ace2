package importer

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// sample makes n messages of 2 tenants and 7 conversations, interleaved.
func sample(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `{"tenant":"t%d","conversation":"c%d","from":"u%d",`, i%2, i%7, i%5)
		fmt.Fprintf(&b, `"client_id":"m%d","ts":%d,"text":"text <%d>"}`+"\n", i, 1700000000+i, i)
	}
	return b.String()
}

type importCase struct {
	t       *testing.T
	cluster *clienttest.Cluster
	cfg     Config
}

func newImportCase(t *testing.T) *importCase {
	c := &importCase{t, clienttest.Start(t, 3), Config{Credentials: map[string]string{}, Batch: 8, Parallel: 3}}
	c.cfg.SaveCredential = func(tenant, credential string) error {
		c.cfg.Credentials[tenant] = credential
		return nil
	}
	c.cfg.Admin = must(client.Open(t.Context(), client.Options{
		Endpoints: c.cluster.Endpoints(), Credential: c.cluster.AdminCredential(),
		Timeout: 10 * time.Minute, AttemptTimeout: 2 * time.Minute})) // a slow machine may need minutes
	t.Cleanup(func() { _ = c.cfg.Admin.Close() })
	return c
}

func (c *importCase) run(ctx context.Context, file string) (Summary, error) {
	return Run(ctx, c.cfg, strings.NewReader(file))
}

func readMessages(r io.Reader, f func(message) error) error { return (&reader{emit: f}).read(r) }

// explain returns the kind and the hint of an Error, and -1 for any other error.
func explain(err error) (Kind, string) {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind, e.Hint
	}
	return -1, ""
}

// verify compares every stream with the file.
func (c *importCase) verify(file string) {
	c.t.Helper()
	want := make(map[string][]message)
	err := readMessages(strings.NewReader(file), func(m message) error {
		id := m.tenant + "/" + m.conversation
		want[id] = append(want[id], m)
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	for id, messages := range want {
		cl := c.client(messages[0].tenant)
		got, err := cl.Latest(c.t.Context(), messages[0].conversation, 1_000_000)
		if err != nil || len(got) != len(messages) {
			c.t.Fatalf("%s: %d records, want %d; %v", id, len(got), len(messages), err)
		}
		for i, r := range got {
			if r.ClientID != messages[i].clientID || !bytes.Equal(r.Body, messages[i].body) {
				c.t.Fatalf("%s: record %d is %s %s", id, i+1, r.ClientID, r.Body)
			}
		}
	}
}

func TestImportTwiceAddsNothing(t *testing.T) {
	c := newImportCase(t)
	file := sample(1000)
	got, err := c.run(t.Context(), file)
	if err != nil || got.Counts != (Counts{2, 14, 1000, 1000, 0}) {
		t.Fatalf("%+v %v", got, err)
	}
	c.verify(file)
	got, err = c.run(t.Context(), file)
	if err != nil || got.Counts != (Counts{2, 14, 1000, 0, 1000}) {
		t.Fatalf("%+v %v", got, err)
	}
	if n := len(c.cluster.Calls("CreateCredential")); n != 0 {
		t.Errorf("the credentials of the first run were not used: %d new ones", n)
	}
	// A longer file continues the shorter one; a shorter one adds nothing.
	got, err = c.run(t.Context(), sample(1500))
	if err != nil || got.Counts != (Counts{2, 14, 1500, 500, 1000}) {
		t.Fatalf("%+v %v", got, err)
	}
	c.verify(sample(1500))
	got, err = c.run(t.Context(), sample(700))
	if err != nil || got.Counts != (Counts{2, 14, 700, 0, 700}) {
		t.Fatalf("%+v %v", got, err)
	}
	// Without the credentials file, the import makes new credentials for the tenants.
	clear(c.cfg.Credentials)
	got, err = c.run(t.Context(), sample(1500))
	if err != nil || got.Duplicates != 1500 || len(c.cluster.Calls("CreateCredential")) != 2 {
		t.Fatalf("%+v %v", got, err)
	}
}

func TestImportKilledHalfWayIsFinishedByTheNext(t *testing.T) {
	for _, after := range []int32{1, 5, 40} {
		c := newImportCase(t)
		file := sample(1000)
		ctx, cancel := context.WithCancel(t.Context())
		var appends atomic.Int32
		// The append in progress is executed, but its answer is lost.
		c.cluster.After(func(ctx context.Context, call clienttest.Call) error {
			if call.Method == "Import" && appends.Add(1) == after {
				cancel()
				<-ctx.Done()
			}
			return nil
		})
		got, err := c.run(ctx, file)
		if err == nil || got.Appended >= 1000 {
			t.Fatalf("was not killed: %+v", got)
		}
		c.cluster.After(nil)
		got, err = c.run(t.Context(), file)
		if err != nil || got.Duplicates == 0 || got.Appended == 0 || got.Appended+got.Duplicates != 1000 {
			t.Fatalf("%+v %v", got, err)
		}
		c.verify(file)
	}
}

// Answers are lost, outcomes stay unknown until the SDK gives up, and request ids expire: each message still appears
// once.
func TestImportThroughFaults(t *testing.T) {
	c := newImportCase(t)
	var n atomic.Int32
	expired := &rpcerr.RequestOutsideWindowError{RequestOutsideWindow: &vipkvpb.RequestOutsideWindow{}}
	lose := func(_ context.Context, call clienttest.Call) error {
		if call.Method != "Import" {
			return nil
		}
		switch n.Add(1) % 7 {
		case 1:
			return status.Error(codes.Unavailable, "cut")
		case 2:
			return expired
		case 4:
			return rpcerr.Ambiguous("leader lost")
		}
		return nil
	}
	c.cluster.After(lose)
	file := sample(1000)
	summary, err := c.run(t.Context(), file)
	for runs := 0; err != nil && runs < 200; runs++ { // an id that expired at once ends a run
		summary, err = c.run(t.Context(), file)
	}
	if err != nil || summary.Appended+summary.Duplicates != 1000 {
		t.Fatalf("%+v %v", summary, err)
	}
	c.cluster.After(nil)
	c.verify(file)
}

func TestImportDetectsAnotherFile(t *testing.T) {
	c := newImportCase(t)
	if _, err := c.run(t.Context(), sample(200)); err != nil {
		t.Fatal(err)
	}
	lines, more := strings.SplitAfter(sample(200), "\n"), strings.SplitAfter(sample(214), "\n")
	for name, file := range map[string]string{
		"first differs":          strings.Replace(sample(200), `"m0"`, `"other"`, 1),
		"last differs":           strings.Replace(sample(200), `"m199"`, `"other"`, 1),
		"one is left out":        strings.Join(append(append([]string{}, lines[:50]...), lines[51:]...), ""),
		"one is left out, more":  strings.Join(append(append([]string{}, lines[:50]...), lines[51:]...), "") + more[204],
		"shorter, last differs":  strings.Replace(sample(100), `"m99"`, `"other"`, 1),
		"one is put in front":    strings.Replace(lines[0], `"m0"`, `"new"`, 1) + sample(200),
		"the order is different": lines[14] + strings.Join(lines[1:14], "") + lines[0] + strings.Join(lines[15:], ""),
	} {
		got, err := c.run(t.Context(), file)
		code, hint := explain(err)
		if err == nil || code != Mismatch || hint == "" || !strings.Contains(err.Error(), "position") {
			t.Errorf("%s: kind %d, %+v, %v", name, code, got, err)
		}
	}
	c.verify(sample(200))
}

func TestImportParser(t *testing.T) {
	good := `{"tenant":"a","conversation":"b","from":"c","client_id":"d","ts":1,"text":"e"}`
	var m message
	err := readMessages(strings.NewReader(good), func(got message) error { m = got; return nil })
	if err != nil || string(m.body) != `{"from":"c","ts":1,"text":"e"}` || m.clientID != "d" {
		t.Fatalf("%+v %v", m, err)
	}
	for name, bad := range map[string]string{
		"not JSON":       "{",
		"an array":       "[]",
		"unknown field":  strings.Replace(good, `"ts"`, `"x":1,"ts"`, 1),
		"two documents":  good + good,
		"missing field":  strings.Replace(good, `"text":"e"`, `"text":null`, 1),
		"empty id":       strings.Replace(good, `"d"`, `""`, 1),
		"ts is a string": strings.Replace(good, `"ts":1`, `"ts":"1"`, 1),
		"ts is fraction": strings.Replace(good, `"ts":1`, `"ts":1.5`, 1),
		"bad UTF-8":      strings.Replace(good, `"e"`, "\"\xff\"", 1),
		"long id":        strings.Replace(good, `"d"`, `"`+strings.Repeat("d", 257)+`"`, 1),
		"long body":      strings.Replace(good, `"e"`, `"`+strings.Repeat("e", 1<<20)+`"`, 1),
		"line too long":  strings.Replace(good, `"e"`, `"`+strings.Repeat("e", 3<<20)+`"`, 1),
	} {
		n := 0
		err := readMessages(strings.NewReader(good+"\n\n"+bad+"\n"), func(message) error { n++; return nil })
		if err == nil || n != 1 || !strings.Contains(err.Error(), "line 3") {
			t.Errorf("%s: %d messages, %v", name, n, err)
		}
	}
	var z bytes.Buffer
	w := gzip.NewWriter(&z)
	w.Write([]byte(sample(100)))
	w.Close()
	n := 0
	count := func(message) error { n++; return nil }
	if err := readMessages(bytes.NewReader(z.Bytes()), count); err != nil || n != 100 {
		t.Errorf("gzip: %d, %v", n, err)
	}
	if err := readMessages(bytes.NewReader(z.Bytes()[:z.Len()-9]), count); err == nil {
		t.Error("a file that was cut off passed")
	}
}

// When two messages of a conversation have the same client id, the error names both lines, and nothing of their batch
// is appended.
func TestImportRefusesRepeatedClientIDs(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl, err := client.Open(t.Context(), client.Options{
		Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme")})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	s := &stream{tenant: "acme", name: "general", tenantState: tenantState{stateDenied: new(atomic.Bool), cl: cl}, cfg: &Config{Batch: 8}}
	for line, id := range []string{"a", "b", "c", "b"} {
		err = s.add(t.Context(), message{line: line + 1, clientID: id})
	}
	code, hint := explain(err)
	if code != Invalid || hint == "" || !strings.Contains(err.Error(), `line 4: `) ||
		!strings.Contains(err.Error(), `"b" was already used at line 2`) {
		t.Errorf("kind %d, %v", code, err)
	}
	if n := len(cluster.Calls("Append")); n != 0 {
		t.Errorf("%d appends", n)
	}
}

// twoImports returns two imports of the same conversation.
func twoImports(t *testing.T) (cluster *clienttest.Cluster, slow, fast *stream) {
	cluster = clienttest.Start(t, 1)
	cl, err := client.Open(t.Context(),
		client.Options{Endpoints: cluster.Endpoints(), Credential: cluster.Tenant("acme")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	state := tenantState{cl: cl, stateDenied: new(atomic.Bool)}
	return cluster, &stream{name: "c", tenantState: state, cfg: &Config{Batch: attemptsMax}}, &stream{name: "c", tenantState: state, cfg: &Config{Batch: 1}}
}

// addMessage adds the next message of a file to an import.
func addMessage(t *testing.T, s *stream, bodyBytes int) {
	m := message{clientID: fmt.Sprint("m", s.position+1), body: make([]byte, bodyBytes)}
	if err := s.add(t.Context(), m); err != nil {
		t.Error(err)
	}
}

// streamConflict is the answer to an append whose records are too old to be recognised as duplicates.
func streamConflict() error {
	return &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{}}
}

func TestImportThatWasOvertakenSendsNoMessageTwice(t *testing.T) {
	cluster, slow, fast := twoImports(t)
	for _, s := range []*stream{slow, fast, fast, fast} {
		addMessage(t, s, batchBytesMax)
	}
	cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "Append" {
			return streamConflict()
		}
		return nil
	})
	addMessage(t, slow, batchBytesMax)
	if err := slow.flush(t.Context()); err != nil || slow.duplicates != 2 {
		t.Errorf("%d duplicates, %v", slow.duplicates, err)
	}
}

// Another import appends one message before each attempt, until none is left.
func TestImportThatWasOvertakenInItsLastAttempt(t *testing.T) {
	cluster, slow, fast := twoImports(t)
	var overtaking atomic.Bool
	cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "Append" && overtaking.CompareAndSwap(false, true) {
			addMessage(t, fast, 1)
			overtaking.Store(false)
			return streamConflict()
		}
		return nil
	})
	for range attemptsMax {
		addMessage(t, slow, 1)
	}
	if slow.duplicates != attemptsMax {
		t.Errorf("%d duplicates", slow.duplicates)
	}
}

func TestTruncatedGzipIsNotReportedAsABadLine(t *testing.T) {
	var file bytes.Buffer
	z := gzip.NewWriter(&file)
	if _, err := z.Write([]byte(sample(1) + `{"tenant":`)); err != nil || z.Flush() != nil {
		t.Fatal("cannot compress")
	}
	err := readMessages(&file, func(message) error { return nil })
	if _, hint := explain(err); err == nil || hint != "" || !strings.Contains(err.Error(), "read line 2") {
		t.Errorf("%v; hint %q", err, hint)
	}
}

func TestCredentialOfAnotherTenantIsRefused(t *testing.T) {
	c := newImportCase(t)
	if _, err := c.run(t.Context(), sample(2)); err != nil {
		t.Fatal(err)
	}
	c.cfg.Credentials["t0"] = c.cfg.Credentials["t1"]
	for _, c.cfg.DryRun = range []bool{false, true} {
		got, err := c.run(t.Context(), sample(1))
		if kind, _ := explain(err); kind != Denied || got.Appended != 0 {
			t.Errorf("dry run %v: %+v, %v", c.cfg.DryRun, got, err)
		}
	}
}
