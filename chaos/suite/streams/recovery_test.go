package streams_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

func (c *cluster) tenantID(name string) proto.TenantID {
	info, err := c.admin.GetTenant(c.t.Context(), name)
	must(c.t, err)
	return proto.TenantID(info.Id)
}

func (c *cluster) split(at ...[]byte) {
	for _, key := range at {
		must(c.t, second(c.admin.SplitRange(c.t.Context(), key)))
	}
}

// editStore changes the store of the stopped node.
func (c *cluster) editStore(edit func(e engine.Engine, b *storage.Batch)) {
	e, err := engine.OpenPebble(c.DataDir(1), engine.Options{})
	must(c.t, err)
	var b storage.Batch
	edit(e, &b)
	must(c.t, errors.Join(e.Commit(&b, true), e.Close()))
}

// lose removes the replicas of the ranges with the given starts, as if only lost nodes had had them.
func (c *cluster) lose(starts ...[]byte) {
	c.editStore(func(e engine.Engine, b *storage.Batch) {
		ids, err := replica.Ranges(e)
		must(c.t, err)
		for _, id := range ids {
			state, err := replica.ReadState(e, id)
			must(c.t, err)
			if d := state.Desc; slices.ContainsFunc(starts, func(start []byte) bool { return slices.Equal(start, d.Start) }) {
				b.DeleteRange(keys.LocalSpan(id))
				b.DeleteRange(keys.DataSpan(d.Start, d.End))
			}
		}
	})
}

// recover replaces the stopped node by the result of a recovery, whose plan must have the given lines.
func (c *cluster) recover(lines ...string) {
	c.t.Helper()
	out, dir := filepath.Join(c.t.TempDir(), "out"), c.DataDir(1)
	plan := c.run("cluster recover apply --yes --keyfile", c.Keyfile(), "--out", out, dir+"="+c.Peer(1))
	for _, line := range lines {
		if !strings.Contains(strings.Join(strings.Fields(plan), " "), line) {
			c.t.Errorf("the plan lacks %q:\n%s", line, plan)
		}
	}
	made := filepath.Join(out, "node1")
	must(c.t, errors.Join(os.RemoveAll(dir), os.RemoveAll(string(c.Identity(1))),
		os.Rename(made, dir), os.Rename(string(identity.DirFor(made)), string(c.Identity(1)))))
	c.start()
}

func (c *cluster) start() {
	must(c.t, c.Start(1))
	must(c.t, c.WaitHealthy(c.t.Context(), 1))
}

// Three streams lose their beginning, their middle and their end.
func TestRecoveredStreamsAreOrdinary(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	id := c.tenantID("acme")
	at := func(stream string, seq uint64) []byte { return keys.StreamRecord(id, []byte(stream), seq) }
	for _, stream := range []string{"beginning", "end", "middle"} {
		records := slices.Repeat([]client.Record{{Body: []byte("body")}}, 600)
		must(t, second(c.acme.Append(ctx, stream, records, client.AppendOptions{})))
		c.split(at(stream, 1), at(stream, 100), at(stream, 200), keys.StreamEnd(id, []byte(stream)))
	}
	c.run("tenant retain acme --keep 30d")
	c.backUp("backups")
	digest := c.digest("acme")
	before, err := c.acme.Begin(ctx)
	must(t, err)
	c.backUp("backups")
	must(t, c.Stop(1))
	c.lose(at("beginning", 1), at("middle", 100), at("end", 200))
	c.recover(`acme "beginning" records 1 to 99 records 100 to 600`, `acme "middle" records 100 to 199 records 1 to 600`,
		`acme "end" record 200, the head records 1 to 200`)

	for stream, want := range map[string]string{"beginning": "501 0 601 false", "middle": "500 100 601 false", "end": "199 1 201 true"} {
		states := map[client.RecordState]int{}
		for r, err := range c.acme.Records(ctx, stream, client.ReadOptions{}) {
			must(t, err)
			states[r.State]++
		}
		appended, err := c.acme.Append(ctx, stream, []client.Record{{Body: []byte("new")}}, client.AppendOptions{})
		must(t, err)
		head, err := c.acme.Head(ctx, stream)
		must(t, err)
		if got := fmt.Sprint(states[client.RecordAppended], states[client.RecordRedacted], appended.FirstSeq, head.KeepSet); got != want {
			t.Errorf("stream %s: readable records, stubs, next number and own retention are %s, want %s", stream, got, want)
		}
	}
	c.run("backup run --take-over --to", "dir:"+c.cli.Dir+"/backups") // the recovered cluster has inherited the job
	c.run("backup verify --from", "dir:"+c.cli.Dir+"/backups", "--keyfile", c.Keyfile())
	if c.restore("backups", "after"); c.digest("after") != c.digest("acme") {
		t.Error("the restored tenant differs from the recovered one")
	}
	// The stubs are no redactions, so an older backup still has the lost records.
	if c.restore("backups", "before", "--at", fmt.Sprint(before)); c.digest("before") != digest {
		t.Error("the moment before the loss is restored with other data")
	}
	c.run("export --file acme.ndjson --credential", c.credential("acme"))
	must(t, second(c.acme.DeleteStream(ctx, "end", nil)))
	c.run("audit verify")
	if list := c.run("audit list"); !strings.Contains(list, "SplitRange") {
		t.Errorf("the audit log lacks the calls before the recovery:\n%s", list)
	}
}

// One range is older than the rotation of its tenant's keys.
func TestRecoveryNamesTenantsWithoutTheirDataKeys(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	id := c.tenantID("acme")
	old, gone := keys.Plain(id, []byte("old")), keys.Plain(id, []byte("z"))
	written, err := c.acme.Put(ctx, []byte("old"), []byte("v"), client.PutOptions{})
	must(t, err)
	c.split(gone)
	must(t, c.Stop(1))
	key, value := keys.Version(old, proto.Timestamp(written.Version)), []byte(nil)
	c.editStore(func(e engine.Engine, _ *storage.Batch) { value, err = e.Get(key) })
	must(t, err)
	c.start()
	c.run("tenant key rotate acme")
	if !observe.Poll(ctx, time.Minute, func() bool {
		info, err := c.admin.TenantKeys(ctx, "acme")
		return err == nil && len(info.DataKeys) == 1
	}) {
		t.Fatal("the old data key is still there")
	}
	must(t, c.Stop(1))
	c.editStore(func(_ engine.Engine, b *storage.Batch) { b.Set(key, value) })
	c.lose(gone)
	c.cli.Expect(0, `"data_keys":[1]`, "cluster", "recover", "plan", "--json", "--keyfile", c.Keyfile(), c.DataDir(1))
	c.recover("TENANT VALUES MISSING DATA KEYS acme 1 1")
}
