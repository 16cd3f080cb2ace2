package virtual_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const spanStreams = 12

// spansWorld has a tenant with a range for each two conversations, and two ranges of plain keys.
type spansWorld struct {
	*jobWorld
	id      proto.TenantID
	objects *meteredObjects
}

func spanStream(i int) string { return fmt.Sprintf("s%02d", i) }

func newSpansWorld(t *testing.T, nodes, streamBytes int) spansWorld {
	ctx, o := t.Context(), options(t)
	o.Tune = func(tunables *node.Tunables) { tunables.History = 2 * time.Second }
	w := spansWorld{jobWorld: &jobWorld{Cluster: sure(bubble.New(ctx, nodes, o))(t), t: t, dir: t.TempDir()}}
	w.acme, w.objects = sure(w.Tenant(ctx, "acme"))(t), &meteredObjects{Store: sure(store.Open(ctx, "dir:"+w.dir, store.Options{}))(t)}
	w.cfg = backup.Config{Admin: sure(w.Admin(ctx))(t), Archive: archive.New(w.objects), FullAfter: 100, Hold: time.Hour, InlineBytes: 1}
	w.id = proto.TenantID(sure(w.cfg.Admin.ListBackupTenants(ctx, &vipkvpb.ListBackupTenantsRequest{}))(t).Tenants[0].Id)
	for i := range spanStreams {
		name, body := spanStream(i), make([]byte, streamBytes)
		sure(rand.Read(body))(t)
		sure(w.acme.Put(ctx, []byte(name), []byte("v"), client.PutOptions{}))(t)
		sure(w.acme.SetMembers(ctx, name, client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))(t)
		sure(w.acme.Append(ctx, name, []client.Record{{Body: body}}, client.AppendOptions{}))(t)
		if i%2 == 0 {
			w.split(keys.StreamPrefix(w.id, []byte(name)))
		}
	}
	w.split(keys.Plain(w.id, []byte(spanStream(5))))
	time.Sleep(5 * time.Second)
	return w
}

func (w spansWorld) split(key []byte) { sure(w.cfg.Admin.SplitRange(w.t.Context(), key))(w.t) }

// slowUploads takes a second for each piece. It records how many overlap, and the sections of the spans' pieces.
type slowUploads struct {
	store.Store
	mu            sync.Mutex
	running, most int
	sections      []byte // at the start and at the end of each upload
}

func (s *slowUploads) Put(ctx context.Context, name string, data []byte) error {
	if _, rest, _ := strings.Cut(string(data), `"section":`); strings.Contains(rest, `"span":{`) {
		count := func(n int) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.running += n
			s.most, s.sections = max(s.most, s.running), append(s.sections, rest[0])
		}
		count(1)
		defer count(-1)
		time.Sleep(time.Second)
	}
	return s.Store.Put(ctx, name, data)
}

func TestAllLeadersSealAFullBackup(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const streamBytes = 64 << 10
		w := newSpansWorld(t, 3, streamBytes)
		defer func() { must(t, w.Close()) }()
		time.Sleep(time.Minute) // the leaders spread
		uploads := &slowUploads{Store: w.objects}
		w.cfg.Archive = archive.New(uploads)
		must(t, w.serve(false, time.Hour))
		for n := 1; n <= 3; n++ {
			if sent := w.Net.Sent(w.Addr(n), w.ClientAddr()).Bytes; sent < 2*streamBytes {
				t.Errorf("node %d has sent %d bytes", n, sent)
			}
		}
		if uploads.most < spanStreams/2 || !slices.IsSorted(uploads.sections) {
			t.Errorf("%d uploads have overlapped, of the sections %s", uploads.most, uploads.sections)
		}
		w.restoresPresent(0)

		w.cfg.Archive, w.cfg.BytesPerSecond = archive.New(w.objects), streamBytes
		for _, w.cfg.RatePerNode = range []bool{false, true} {
			began := time.Now()
			must(t, w.serve(true, time.Hour))
			if took := time.Since(began); (took < (spanStreams-1)*time.Second) != w.cfg.RatePerNode || took < (spanStreams/3-1)*time.Second {
				t.Errorf("with RatePerNode %t, the backup took %v", w.cfg.RatePerNode, took)
			}
		}
	})
}

// The tenant changes too, and garbage collection runs. The backup must still have the state of its own moment.
func TestSpansSurviveSplitsMergesAndInterruptions(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a backup of 7 MiB on three nodes")
	}
	inBubble(t, func(t *testing.T) {
		const streamBytes = 600 << 10 // so that a span takes two answers
		ctx, w := t.Context(), newSpansWorld(t, 3, streamBytes)
		defer func() { must(t, w.Close()) }()
		digest := func(source *restore.Source, err error) string {
			must(t, err)
			defer source.Close()
			d := restore.NewDigest()
			must(t, source.Copy(ctx, d))
			return d.Sum()
		}
		sure(w.acme.Append(ctx, spanStream(3), slices.Repeat([]client.Record{{Body: []byte("x")}}, 300), client.AppendOptions{}))(t)
		w.split(keys.StreamRecord(w.id, []byte(spanStream(3)), 10))
		time.Sleep(5 * time.Second)
		want := digest(restore.FromCluster(ctx, w.cfg.Admin, "acme", 0))
		w.cfg.BytesPerSecond = streamBytes / 2
		for i, mishap := range []func(){
			func() { w.split(keys.StreamPrefix(w.id, []byte(spanStream(7)))) },
			func() {
				ranges := sure(observe.List(ctx, w.cfg.Admin))(t)
				left, right := ranges[len(ranges)-2].Id, ranges[len(ranges)-1].Id
				if !observe.Poll(ctx, time.Minute, func() bool { return sure(w.cfg.Admin.MergeRange(ctx, left, right))(t).Merged }) {
					t.Fatal("the ranges have not merged")
				}
			},
			func() { w.PowerLoss(sure(w.LastRangeLeader(ctx))(t)) },
		} {
			ended := make(chan error, 1)
			go func() { ended <- w.serve(false, 5*time.Second) }()
			time.Sleep(time.Second)
			mishap()
			if err := <-ended; !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			sure(w.acme.SetMembers(ctx, spanStream(spanStreams-1-2*i), client.MemberChanges{Remove: []string{"ada"}}))(t)
			sure(w.acme.DeleteStream(ctx, spanStream(spanStreams-1-2*i), nil))(t)
			time.Sleep(20 * time.Second)
		}
		early := w.objects.written.Load()
		must(t, w.serve(false, time.Hour))
		if all := w.objects.written.Load(); early < 3*streamBytes || all > (spanStreams+1)*streamBytes {
			t.Errorf("%d bytes were written, %d of them by the interrupted jobs", all, early)
		}
		at := w.restoresPresent(0).First()
		found, chain, err := sure(w.cfg.Archive.Catalog(ctx))(t).Find(ctx, "acme", at)
		must(t, err)
		if digest(restore.FromBackup(ctx, restore.Backup{Archive: w.cfg.Archive, Admin: w.cfg.Admin}, found, chain, at)) != want {
			t.Error("the full backup differs from the tenant at its moment")
		}
	})
}

func TestDescriptionNeedsTheEndsOfAllSpans(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, w := t.Context(), newSpansWorld(t, 1, 10)
		defer func() { must(t, w.Close()) }()
		to := sure(backup.NewJob(w.cfg).Run(ctx, true))(t).To
		read := func(req *vipkvpb.ReadBackupRequest) (*vipkvpb.ReadBackupResponse, error) {
			req.Tenant, req.To = uint32(w.id), uint64(to)
			return w.cfg.Admin.ReadBackup(ctx, req)
		}
		divide := func() (first, last [][]byte) {
			for _, s := range sure(read(&vipkvpb.ReadBackupRequest{Divide: true}))(t).Spans {
				first, last = append(first, s.Cursor), append(last, sure(read(&vipkvpb.ReadBackupRequest{Cursor: s.Cursor}))(t).Cursor)
			}
			return first, last
		}
		first, last := divide()
		_, other := divide()
		sure(read(&vipkvpb.ReadBackupRequest{EndedSpans: last}))(t)
		for name, req := range map[string]*vipkvpb.ReadBackupRequest{
			"a missing span":       {EndedSpans: last[:len(last)-1]},
			"an unread span":       {EndedSpans: slices.Concat(first[:1], last[1:])},
			"a repeated span":      {EndedSpans: slices.Concat(last[1:2], last[1:])},
			"another division":     {EndedSpans: slices.Concat(other[:1], last[1:])},
			"an empty cursor":      {EndedSpans: [][]byte{nil}},
			"a read after the end": {Cursor: last[0]},
			"dividing a span":      {Cursor: first[0], Divide: true},
		} {
			if _, err := read(req); !errors.As(err, new(*rpcerr.InvalidArgumentError)) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
