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

// examples begin with the streams "amended", "emptied" and "retained", which have two records each, and with the
// conversations "read" and "written", of which ada is a member.
func examples() map[string]example {
	head := func(stream string) func(context.Context, *client.Client) (string, error) {
		return func(ctx context.Context, cl *client.Client) (string, error) {
			h, err := cl.Head(ctx, stream)
			return fmt.Sprint(h.Exists, h.FloorSeq, h.LastSeq, h.Keep, h.KeepSet), err
		}
	}
	members := func(stream string) func(context.Context, *client.Client) (string, error) {
		return func(ctx context.Context, cl *client.Client) (string, error) {
			page, err := cl.MembersPage(ctx, stream, client.MembersOptions{})
			return fmt.Sprint(page.Members, page.Head.Members), err
		}
	}
	annotated := func(stream, user string, seq uint64) example {
		return example{func(ctx context.Context, cl *client.Client) error {
			return second(cl.Annotate(ctx, stream, user, seq, []byte("value"), client.AnnotateOptions{Imported: user != ""}))
		}, func(ctx context.Context, cl *client.Client) (string, error) {
			page, err := cl.Read(ctx, stream, client.ReadOptions{Annotations: true})
			seen := fmt.Sprintln(page.Annotation)
			for _, r := range page.Records {
				seen += fmt.Sprintln(r.Annotations, r.AnnotationsVersion)
			}
			return seen, err
		}}
	}
	return map[string]example{
		"annotation":         annotated("amended", "ada", 1),
		"annotation summary": annotated("retained", "", 2),
		"stream annotation":  annotated("emptied", "", 0),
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
		"places of replies": {func(ctx context.Context, cl *client.Client) error {
			reply := client.Record{Labels: []string{"photo", client.ThreadLabel(1)}, Quiet: true}
			return errors.Join(second(cl.SetMembers(ctx, "thread", client.MemberChanges{Set: []client.Member{{User: "cy"}}, Record: &client.Record{}})),
				second(cl.Import(ctx, "thread", []client.Record{reply, reply}, client.AppendOptions{})), second(cl.Redact(ctx, "thread", 3)))
		}, func(ctx context.Context, cl *client.Client) (seen string, _ error) {
			page, err := cl.HistoryPage(ctx, "thread", "cy", client.HistoryOptions{Replies: true})
			for _, r := range page.Records {
				seen += fmt.Sprintln(r.Labels, r.Quiet, page.Thread(r.Seq).Replies)
			}
			return fmt.Sprint(seen, err), nil
		}},
		"head": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.Truncate(ctx, "emptied", 3))
		}, head("emptied")},
		"event": {func(ctx context.Context, cl *client.Client) error {
			return cl.Retain(ctx, "retained", time.Hour)
		}, head("retained")},
		"member": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.SetMembers(ctx, "amended", client.MemberChanges{
				Set: []client.Member{{User: "bob", FirstSeq: 2, ReadOnly: true, Data: []byte("guest")}}}))
		}, members("amended")},
		"cursor": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.MarkRead(ctx, "read", "ada", 1, client.MarkReadOptions{}))
		}, members("read")},
		"state": {func(ctx context.Context, cl *client.Client) error {
			return second(cl.SetState(ctx, "read", "ada", client.StateChange{Muted: new(true), Data: []byte("\xffdraft"),
				Hide: []client.SeqRange{{First: 1, Last: 1}}}))
		}, func(ctx context.Context, cl *client.Client) (string, error) {
			page, err := cl.HistoryPage(ctx, "read", "ada", client.HistoryOptions{})
			s := page.Member.State
			return fmt.Sprint(s.Muted, s.Data, s.Hidden, s.Version), err
		}},
		"joined": {func(ctx context.Context, cl *client.Client) error {
			for n := range 40 { // so that the list has a count, which the copies must pass over
				join := client.MemberChanges{Set: []client.Member{{User: "eve"}}, Record: &client.Record{}}
				if _, err := cl.SetMembers(ctx, fmt.Sprint("ticket/", n), join); err != nil {
					return err
				}
			}
			return second(cl.SetMembers(ctx, "retained", client.MemberChanges{Set: []client.Member{{User: "eve", FirstSeq: 1}}}))
		}, func(ctx context.Context, cl *client.Client) (string, error) {
			inbox, err := cl.InboxPage(ctx, "eve", client.InboxOptions{})
			return fmt.Sprint(inbox.Total, inbox.TotalUnread), err
		}},
		"left": {func(ctx context.Context, cl *client.Client) error {
			return errors.Join(second(cl.Send(ctx, "written", "ada", client.Record{ClientID: "a"}, client.SendOptions{})),
				second(cl.SetMembers(ctx, "written", client.MemberChanges{Remove: []string{"ada"}})))
		}, func(ctx context.Context, cl *client.Client) (seen string, err error) {
			page, err := cl.Read(ctx, "written", client.ReadOptions{})
			for _, r := range page.Records {
				seen += fmt.Sprintln(r.Seq, r.ClientID, r.Sender)
			}
			return seen, err
		}},
	}
}

// Each kind of row that the table of package mvcc calls data is in full and incremental backups, in clones and in
// exports, or is derived there. It counts in the digest, unless the table says otherwise.
func TestEveryKindOfRowIsCopied(t *testing.T) {
	data, copies := map[string]example{}, map[string]mvcc.Copies{}
	for _, kind := range mvcc.RowKinds() {
		e, ok := examples()[kind.Name]
		switch {
		case kind.Copies > mvcc.InNoCopy && ok:
			data[kind.Name], copies[kind.Name] = e, kind.Copies
		case kind.Copies > mvcc.InNoCopy:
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
	for _, stream := range []string{"read", "written"} {
		must(t, second(c.acme.SetMembers(ctx, stream, client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}})))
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
		if ignored := digest == c.digest("acme"); ignored != (copies[name] == mvcc.InCopiesNotDigest) {
			t.Errorf("whether the digest ignores the kind %q: %t", name, ignored)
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
		// Only an erasure needs the rows of the kind "left".
		if erased, err := cl.EraseUser(ctx, "ada", client.EraseOptions{}); err != nil || erased.Records != 1 {
			t.Errorf("in the copy %q, an erasure misses the record of a former member: %+v, %v", tenant, erased, err)
		}
		page, err := cl.Read(ctx, "amended", client.ReadOptions{Annotations: true})
		if err != nil || len(page.Records[0].Annotations) > 0 {
			t.Errorf("in the copy %q, an erasure misses the annotation of a user who is no member: %+v, %v", tenant, page.Records, err)
		}
	}
}
