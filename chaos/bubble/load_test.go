package bubble_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const loadedRooms = 120

// loadWorld loads the tenant acme in about twenty small spans.
type loadWorld struct {
	*bubble.Cluster
	t         *testing.T
	admin     *client.Admin
	redacted  bool // a record near the end is redacted
	scattered atomic.Int64
}

// Write takes the nodes' logs, and counts the moves of ranges that wait for their rows.
func (w *loadWorld) Write(line []byte) (int, error) {
	w.scattered.Add(int64(bytes.Count(line, []byte("begun: a load will fill it"))))
	return len(line), nil
}

func withLoadWorld(t *testing.T, nodes int, scenario func(*testing.T, *loadWorld), amend ...func(*bubble.Options)) {
	inBubble(t, func(t *testing.T) {
		w, o := &loadWorld{t: t}, options(t)
		o.Log = io.MultiWriter(w, cmp.Or(o.Log, io.Discard))
		for _, f := range amend {
			f(&o)
		}
		c := sure(bubble.New(t.Context(), nodes, o))(t)
		defer func() { must(t, c.Close()) }()
		must(t, c.OpenAdmin())
		w.Cluster, w.admin = c, sure(c.Admin(t.Context()))(t)
		scenario(t, w)
	})
}

// rows passes keys and conversations to a sink. One conversation is longer than several spans.
func (w *loadWorld) rows(sink restore.Sink) (err error) {
	const version = 1 << 30
	body := bytes.Repeat([]byte("x"), 300)
	for i := 0; i < 300 && err == nil; i++ {
		err = sink.Key(&vipkvpb.Item{Key: fmt.Appendf(nil, "k%04d", i), Value: body, Version: version})
	}
	for room := 0; room < loadedRooms && err == nil; room++ {
		name, length := fmt.Appendf(nil, "room%03d", room), uint64(12)
		if room == 30 {
			length = 300
		}
		for seq := uint64(1); seq <= length && err == nil; seq++ {
			rec := &vipkvpb.Record{Seq: seq, Sender: "ada", Body: body, Version: version}
			if w.redacted && room == loadedRooms-20 && seq == 1 {
				rec.State, rec.Body, rec.AppendedVersion, rec.Version = vipkvpb.RecordState_RECORD_REDACTED, nil, version, version+1
			}
			err = sink.Record(name, rec)
		}
		if err == nil {
			err = errors.Join(sink.Head(name, &vipkvpb.HeadResponse{Exists: true, FloorSeq: 1, LastSeq: length, LastVersion: version}),
				sink.Member(name, &vipkvpb.Member{User: "ada", FirstSeq: 1, Version: version}))
		}
	}
	return err
}

func (w *loadWorld) begin(ctx context.Context) *load.Loader {
	pool := load.NewPool(ctx, w.admin, load.Config{SpanBytes: 32 << 10, MemoryBytes: w.Len() * 128 << 10})
	req := &vipkvpb.BeginRestoreRequest{Name: "acme", Origin: &vipkvpb.TenantOrigin{Kind: "import"}}
	return sure(load.BeginShared(ctx, w.admin, req, load.Settings{}, load.Share{Pool: pool}))(w.t)
}

func (w *loadWorld) finish(ctx context.Context, l *load.Loader) error {
	defer l.Close()
	if err := w.rows(l); err != nil {
		return err
	}
	return errorOf(l.Finish(ctx))
}

// abandon stores all spans but the last.
func (w *loadWorld) abandon() {
	l := w.begin(w.t.Context())
	defer l.Close()
	must(w.t, w.rows(l))
	time.Sleep(10 * time.Second)
}

// during runs a slow load, and calls fault in its middle. It returns the load's error.
func (w *loadWorld) during(ctx context.Context, fault func()) error {
	l, ended := w.begin(ctx), make(chan error, 1)
	for n := range w.Len() {
		w.Net.Narrow(w.ClientAddr(), w.Addr(n+1), 64<<10/w.Len())
	}
	go func() { ended <- w.finish(ctx, l) }()
	time.Sleep(4 * time.Second)
	if len(ended) > 0 {
		w.t.Fatal("the load has ended before the fault:", <-ended)
	}
	fault()
	return <-ended
}

func (w *loadWorld) ranges() observe.Ranges {
	id := proto.TenantID(sure(w.admin.GetTenant(w.t.Context(), "acme"))(w.t).Id)
	return slices.DeleteFunc(sure(w.Ranges(w.t.Context()))(w.t), func(r *vipkvpb.RangeInfo) bool { return keys.TenantOf(r.Start) != id })
}

// check compares the tenant with its rows, and reads the index.
func (w *loadWorld) check() {
	t, ctx := w.t, w.t.Context()
	source, got, want := sure(restore.FromCluster(ctx, w.admin, "acme", 0))(t), restore.NewDigest(), restore.NewDigest()
	defer source.Close()
	must(t, errors.Join(source.Copy(ctx, got), w.rows(want)))
	if got.Sum() != want.Sum() {
		t.Error("the tenant differs from the loaded rows")
	}
	acme := sure(w.Open(sure(w.admin.CreateCredential(ctx, client.Owner{Tenant: "acme"}, ""))(t).Credential))(t)
	if inbox := sure(acme.InboxPage(ctx, "ada", client.InboxOptions{}))(t); inbox.Total != loadedRooms {
		t.Errorf("the inbox has %d conversations", inbox.Total)
	}
}

func TestLoadSkipsOnlyUnchangedRanges(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		w.abandon()
		w.redacted = true
		l := w.begin(t.Context())
		foreign := &vipkvpb.PrepareLoadRequest{TenantId: l.Tenant().Id, Key: keys.Plain(99, []byte("k"))}
		fails(t, errorOf(w.admin.PrepareLoad(t.Context(), foreign)), "must begin with the tenant's id")
		must(t, w.finish(t.Context(), l))
		if ranges := len(w.ranges()); l.Skipped() < 15 || ranges < 15 {
			t.Errorf("%d spans were skipped, and the tenant has %d ranges", l.Skipped(), ranges)
		}
		w.check()
	})
}

func withLongLoad(t *testing.T, nodes int, scenario func(*testing.T, *loadWorld), amend ...func(*bubble.Options)) {
	if testing.Short() {
		t.Skip("needs time: a slow load on several nodes")
	}
	withLoadWorld(t, nodes, func(t *testing.T, w *loadWorld) {
		scenario(t, w)
		w.checkTables()
		w.check()
	}, amend...)
}

func TestLoadUsesAllNodes(t *testing.T) {
	withLongLoad(t, 6, func(t *testing.T, w *loadWorld) {
		must(t, w.during(t.Context(), func() {}))
		scattered := w.scattered.Load()
		ranges := w.ranges()
		t.Logf("%d moves of empty ranges; replicas by node %v, leaders %v", scattered, ranges.Replicas(), ranges.Leaders())
		if scattered == 0 || len(ranges.Replicas()) < 6 || len(ranges.Leaders()) < 3 {
			t.Error("the ranges were not scattered")
		}
	})
}

func TestLoadSurvivesLeaderChanges(t *testing.T) {
	withLongLoad(t, 3, func(t *testing.T, w *loadWorld) {
		must(t, w.during(t.Context(), func() {
			other := sure(w.Open(sure(w.AdminCredential())(t)))(t).Admin() // its calls do not queue behind the rows
			for range 4 {
				for _, r := range sure(w.Ranges(t.Context()))(t) {
					must(t, other.TransferLeader(t.Context(), r.Id, r.LeaderStore%3+1))
				}
			}
		}))
	})
}

func TestLoadSurvivesADeadNode(t *testing.T) {
	withLongLoad(t, 3, func(t *testing.T, w *loadWorld) {
		var dead int
		must(t, w.during(t.Context(), func() {
			dead = sure(w.LastRangeLeader(t.Context()))(t)
			w.PowerLoss(dead)
		}))
		must(t, w.Start(dead))
		must(t, w.WaitHealthy(t.Context(), 3))
		must(t, w.WaitCaughtUp(t.Context()))
		for _, r := range w.ranges() { // so the check reads the replicas that have missed the splits and the rows
			must(t, w.admin.TransferLeader(t.Context(), r.Id, uint64(dead)))
		}
	})
}

func TestLoadSurvivesTheLossOfTheDriver(t *testing.T) {
	withLongLoad(t, 5, func(t *testing.T, w *loadWorld) {
		must(t, w.during(t.Context(), func() { w.PowerLoss(int(sure(w.WaitLeaders(t.Context()))(t)[0].LeaderStore)) }))
	})
}

func TestLoadContinuesAfterAPowerLossOfAll(t *testing.T) {
	withLongLoad(t, 3, func(t *testing.T, w *loadWorld) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		fails(t, w.during(ctx, func() {
			time.Sleep(3 * time.Second)
			w.PowerLoss(1, 2, 3)
			cancel()
		}), "cancel")
		must(t, errors.Join(w.Start(1), w.Start(2), w.Start(3), w.WaitHealthy(t.Context(), 3)))
		l := w.begin(t.Context())
		if must(t, w.finish(t.Context(), l)); l.Skipped() == 0 {
			t.Error("no span was skipped")
		}
	})
}

// A recovery may keep the mark of a span, but lose its rows.
func TestLoadSkipsNothingAfterARecovery(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters")
	}
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		w.abandon()
		w.PowerLoss(1, 2, 3)
		w.Cluster = sure(w.RecoverBeside(t.Context(), false, w.Dirs(1)))(t)
		defer func() { must(t, w.Close()) }()
		time.Sleep(10 * time.Second) // until the node has a certificate for its new address
		w.admin = sure(w.Admin(t.Context()))(t)
		l := w.begin(t.Context())
		if must(t, w.finish(t.Context(), l)); l.Skipped() != 0 {
			t.Errorf("%d spans were skipped", l.Skipped())
		}
		w.check()
	})
}
