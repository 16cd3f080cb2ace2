package size_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// backupAge watches the age of the newest backup beside 20 sends a second, while a full backup is slowed to about three windows.
func (h *history) backupAge() {
	ctx, dir, c := h.t.Context(), h.t.TempDir(), &h.sample
	first := backUp(h.t, h.cli, c.tenant, dir, "--rate", "0")
	h.reportf("messages that a full backup reads a second", "%d", int64(*sampleSize)*1000/max(1, first.TookMs))

	const rowBytes = 200 // about that of a message, before compression
	rate := float64(*sampleSize*rowBytes) / (3 * window.Seconds())
	job := h.cli.Command(backupArgs(c.tenant, dir, "--full", "--every", "2s", "--rate", fmt.Sprintf("%.0f", rate))...)
	job.Stderr = h.t.Output()
	runs := json.NewDecoder(sure(job.StdoutPipe())(h.t))
	must(h.t, job.Start())
	defer func() {
		_ = job.Process.Kill() // a job that has ended has failed the test
		_ = job.Wait()
	}()
	var oldestMs int64
	sends := measure.Load{Rate: 20}.During(ctx, c.inTurn()(c.send), func() {
		must(h.t, measure.Load{Callers: 1, Pause: 100 * time.Millisecond}.During(ctx, func(ctx context.Context, _ measure.Call) error {
			list, err := h.root.Admin().ListBackups(ctx)
			for _, j := range list.GetJobs() {
				oldestMs = max(oldestMs, list.NowMs-j.RestorableMs)
			}
			return err
		}, func() {
			for run := (backupRun{}); run.Full == 0; {
				must(h.t, runs.Decode(&run))
			}
		}).Err)
	})
	must(h.t, sends.Err)
	h.reportf("length of a slow full backup with `--every 2s`, s", "%.0f", sends.Elapsed.Seconds())
	h.reportf("the newest backup's highest age meanwhile, s", "%.1f", float64(oldestMs)/1000)
}

func (h *history) restore() {
	dir, c := h.t.TempDir(), &h.sample
	at := backUp(h.t, h.cli, c.tenant, dir, "--rate", "0").To
	began := time.Now()
	h.cli.Expect(0, "", "restore", "--from", "dir:"+dir, "--tenant", c.tenant, "--as", "copy")
	h.reportf("messages that a restore writes a second", "%.0f", float64(*sampleSize)/time.Since(began).Seconds())

	alone := h.bytesToRestore(dir, at)
	for i := range 10 { // as in a schedule, an incremental backup follows each full one
		must(h.t, c.send(h.t.Context(), i))
		backUp(h.t, h.cli, c.tenant, dir, "--rate", "0", fmt.Sprint("--full=", i%2 == 0))
	}
	h.reportf("bytes that a restore reads with five later full backups, against none", "%.2f", h.bytesToRestore(dir, at)/alone)
}

// bytesToRestore reads the sample as a restore does, and returns the bytes that this takes from the destination.
func (h *history) bytesToRestore(dir string, at uint64) float64 {
	ctx, digest := h.t.Context(), restore.NewDigest()
	objects := &countedStore{Store: sure(store.Open(ctx, "dir:"+dir, store.Options{}))(h.t)}
	b := restore.Backup{Archive: archive.New(objects), Admin: h.root.Admin()}
	source := sure(restore.Open(ctx, b, sure(b.Archive.Catalog(ctx))(h.t), h.sample.tenant, "unused", restore.Options{At: proto.Timestamp(at)}))(h.t)
	defer source.Close()
	if must(h.t, source.Copy(ctx, digest)); int(digest.Records) != *sampleSize {
		h.t.Fatalf("the backup has %d messages", digest.Records)
	}
	return float64(objects.bytes.Load())
}

type countedStore struct {
	store.Store
	bytes atomic.Int64
}

func (s *countedStore) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := s.Store.Get(ctx, name)
	s.bytes.Add(int64(len(data)))
	return data, err
}

func (s *countedStore) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	s.bytes.Add(length)
	return s.Store.GetRange(ctx, name, offset, length)
}
