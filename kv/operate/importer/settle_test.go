package importer

import (
	"context"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// part returns the messages from to to-1 of sample.
func part(from, to int) string { return strings.TrimPrefix(sample(to), sample(from)) }

func (c *importCase) client(tenant string) *client.Client {
	return c.cfg.Admin.WithCredential(c.cfg.Credentials[tenant])
}

func (c *importCase) expect(file string, appended, duplicates, unverified uint64) {
	c.t.Helper()
	got, err := c.run(c.t.Context(), file)
	if err != nil || got.Appended != appended || got.Duplicates != duplicates || got.Unverified != unverified {
		c.t.Fatalf("%+v, %v", got, err)
	}
}

func (c *importCase) expectMismatch(file, want string) {
	c.t.Helper()
	got, err := c.run(c.t.Context(), file)
	if kind, _ := explain(err); kind != Mismatch || !strings.Contains(err.Error(), want) {
		c.t.Fatalf("%+v, %v", got, err)
	}
}

func TestContinuationsOverlapAndAreRepeated(t *testing.T) {
	c := newImportCase(t)
	c.expect(part(0, 200), 200, 0, 0)
	c.expectMismatch(part(200, 400), "the file has client id")
	c.cfg.Continue = true
	c.expect(part(200, 400), 200, 0, 0)
	c.expect(part(350, 600), 200, 50, 0)
	c.expect(part(200, 400), 0, 200, 0)
	c.verify(sample(600))
}

func TestInterruptedContinuationAppendsEachMessageOnce(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Continue = true
	c.expect(part(0, 100), 100, 0, 0)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var appends atomic.Int32
	c.cluster.After(func(_ context.Context, call clienttest.Call) error {
		if call.Method != "Import" {
			return nil
		}
		switch n := appends.Add(1); {
		case n == 20:
			cancel()
		case n%5 != 0:
			return nil
		}
		return rpcerr.Ambiguous("leader lost")
	})
	if got, err := c.run(ctx, part(100, 600)); err == nil {
		t.Fatalf("was not interrupted: %+v", got)
	}
	if got, err := c.run(t.Context(), part(100, 600)); err != nil || got.Duplicates == 0 || got.Appended+got.Duplicates != 500 {
		t.Fatalf("%+v, %v", got, err)
	}
	c.verify(sample(600))
}

func TestChangeInTheMiddleIsNoDuplicate(t *testing.T) {
	c := newImportCase(t)
	c.expect(sample(200), 200, 0, 0)
	c.expectMismatch(strings.Replace(sample(200), `"m100"`, `"new"`, 1), "line 101")
	for _, c.cfg.Continue = range []bool{false, true} {
		c.expectMismatch(strings.Replace(sample(200), "<100>", "new", 1), "another body")
	}
}

func TestTruncatedRecordsHideNoNewMessage(t *testing.T) {
	c := newImportCase(t)
	one, two, three := object+"\n", with(`"1"`, `"2"`)+"\n", with(`"1"`, `"3"`)+"\n"
	truncate := func(before uint64) {
		if _, err := c.client("acme").Truncate(t.Context(), "c", before); err != nil {
			t.Fatal(err)
		}
	}
	c.expect(one+two, 2, 0, 0)
	truncate(2)
	c.expect(one+two, 0, 2, 1)
	c.expectMismatch(three, "truncated")
	truncate(3)
	c.expectMismatch(one+two+three, "truncated")
	c.cfg.AssumeImported = true
	c.expect(one+two+three, 1, 2, 2)
}

func TestRedactedRecordHidesNoNewMessage(t *testing.T) {
	s := &stream{cfg: &Config{}}
	m := message{body: []byte("x")}
	if err := s.compare(m, entryOf(client.Record{State: client.RecordRedacted})); err != nil || s.checkDoubt() == nil {
		t.Errorf("a redacted record alone: %v", err)
	}
	if err := s.compare(m, entryOf(client.Record{Body: m.body})); err != nil || s.checkDoubt() != nil || s.unverified != 1 {
		t.Errorf("with a record that matches: %v", err)
	}
}

func TestUnconvertedMillisecondsAreRecognised(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Credentials["acme"] = c.cluster.Tenant("acme")
	record := client.Record{ClientID: "1", Body: []byte(`{"from":"ada","ts":1700000000123,"text":"hi"}`)}
	if _, err := c.client("acme").Append(t.Context(), "c", []client.Record{record}, client.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, c.cfg.Continue = range []bool{false, true} {
		c.expect(with("1700000000", "1700000000123"), 0, 1, 0)
	}
}

func TestDryRunFindsARepeatedID(t *testing.T) {
	pipe, writer := io.Pipe() // stays open, so only the error can end the run
	defer writer.Close()
	file := io.MultiReader(strings.NewReader(sample(100)+sample(1)), pipe)
	_, err := Run(t.Context(), Config{Batch: 1, Parallel: 1, DryRun: true}, file)
	if kind, _ := explain(err); kind != Invalid || !strings.Contains(err.Error(), `"m0" was already used at line 1`) {
		t.Error(err)
	}
}

// The numbers of a deleted stream continue, so message n is not record n.
func TestImportAfterTheStreamWasDeleted(t *testing.T) {
	conversation := func(n int) (lines string) {
		for i := range n {
			lines += with(`"1"`, `"`+strconv.Itoa(i)+`"`) + "\n"
		}
		return lines
	}
	for _, continues := range []bool{false, true} {
		c := newImportCase(t)
		c.cfg.Continue, c.cfg.ReimportDeleted = continues, true
		file := conversation(50)
		deleteStream := func() {
			if _, err := c.client("acme").DeleteStream(t.Context(), "c", nil); err != nil {
				t.Fatal(err)
			}
		}
		c.expect(file, 50, 0, 0)
		deleteStream()
		c.expect(conversation(20), 20, 0, 0)
		c.expect(file, 30, 20, 0)
		c.verify(file)

		deleteStream()
		var lost atomic.Bool
		c.cluster.After(func(_ context.Context, call clienttest.Call) error {
			if call.Method == "Import" && !lost.Swap(true) {
				return rpcerr.Ambiguous("leader lost")
			}
			return nil
		})
		c.expect(file, 50, 0, 0)
		c.verify(file)
		if _, err := c.client("acme").Truncate(t.Context(), "c", 121); err != nil {
			t.Fatal(err)
		}
		if !continues {
			c.expect(conversation(150), 100, 50, 20)
		}
	}
}

func TestDeletionDuringAnImportStopsIt(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Credentials["acme"], c.cfg.Batch = c.cluster.Tenant("acme"), 1
	cl := c.client("acme")
	var appends atomic.Int32
	c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method != "Import" || appends.Add(1) != 2 {
			return nil
		}
		_, err := cl.DeleteStream(t.Context(), "c", nil)
		if err == nil {
			_, err = cl.Append(t.Context(), "c", make([]client.Record, 5), client.AppendOptions{})
		}
		return err
	})
	c.expectMismatch(object+"\n"+with(`"1"`, `"2"`), "deleted during the import")
}
