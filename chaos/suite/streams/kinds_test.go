package streams_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// example is a change that only rows of one kind can carry, and what a client sees of it.
type example struct {
	change  func(context.Context, *client.Client) error
	observe func(context.Context, *client.Client) (string, error)
}

// examples begin with the streams "amended", "emptied" and "retained", which have two records each.
func examples() map[string]example {
	head := func(stream string) func(context.Context, *client.Client) (string, error) {
		return func(ctx context.Context, cl *client.Client) (string, error) {
			h, err := cl.Head(ctx, stream)
			return fmt.Sprint(h.Exists, h.FloorSeq, h.LastSeq, h.Keep, h.KeepSet), err
		}
	}
	return map[string]example{
		"key": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}))
		}, func(ctx context.Context, cl *client.Client) (string, error) {
			item, err := cl.Get(ctx, []byte("k"))
			if errors.Is(err, client.ErrNotFound) {
				return "", nil
			}
			return fmt.Sprint(item.Value, item.Version), err
		}},
		"record": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.Redact(ctx, "amended", 1))
		}, func(ctx context.Context, cl *client.Client) (seen string, err error) {
			page, err := cl.Read(ctx, "amended", client.ReadOptions{})
			for _, r := range page.Records {
				seen += fmt.Sprintln(r.Seq, r.ClientID, r.Body, r.State, r.AppendTime.UnixMilli())
			}
			return seen, err
		}},
		"head": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.Truncate(ctx, "emptied", 3))
		}, head("emptied")},
		"event": {func(ctx context.Context, cl *client.Client) error {
			return cl.Retain(ctx, "retained", time.Hour)
		}, head("retained")},
	}
}

// Each kind of row that the table of package mvcc calls data counts in the digest, and is in full and incremental
// backups, in clones and in exports.
func TestEveryKindOfRowIsCopied(t *testing.T) {
	data := map[string]example{}
	for _, kind := range mvcc.RowKinds() {
		e, ok := examples()[kind.Name]
		switch {
		case kind.Copies == mvcc.InAllCopies && ok:
			data[kind.Name] = e
		case kind.Copies == mvcc.InAllCopies:
			t.Errorf("examples needs an example of the kind %q", kind.Name)
		case kind.Copies != mvcc.InNoCopy || kind.Sealed:
			t.Errorf("the kind %q is not known to be copied, or has a tenant's values and is not copied", kind.Name)
		}
	}
	c, ctx := newCluster(t), t.Context()
	for _, stream := range []string{"amended", "emptied", "retained"} {
		records := []client.Record{{ClientID: "a", Body: []byte("one")}, {Body: []byte("two")}}
		must(t, second(c.acme.Append(ctx, stream, records, client.AppendOptions{})))
	}
	observe := func(e example, cl *client.Client) string {
		seen, err := e.observe(ctx, cl)
		must(t, err)
		return seen
	}
	c.backUp("incremental")
	for name, e := range data {
		seen, digest := observe(e, c.acme), c.digest("acme")
		if must(t, e.change(ctx, c.acme)); seen == observe(e, c.acme) {
			t.Fatalf("the example of the kind %q changes nothing", name)
		}
		if digest == c.digest("acme") {
			t.Errorf("the digest ignores the kind %q", name)
		}
	}
	for _, dir := range []string{"incremental", "full"} {
		c.backUp(dir)
		c.restore(dir, dir)
	}
	c.run("tenant clone acme --as clone")
	c.run("export --file acme.ndjson --credential", c.credential("acme"))
	c.run("import --format export --file acme.ndjson --as export")
	for _, tenant := range []string{"incremental", "full", "clone", "export"} {
		cl := c.open(tenant)
		for name, e := range data {
			if got, want := observe(e, cl), observe(e, c.acme); got != want {
				t.Errorf("the copy %q ignores the kind %q: it has %q, want %q", tenant, name, got, want)
			}
		}
	}
}
