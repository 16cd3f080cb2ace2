package calllog

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	saveInterval  = time.Second
	retryInterval = time.Minute
	// The file is rewritten when it has this many lines more than twice the calls in memory.
	spareLines   = 10_000
	lineBytesMax = 64 << 10
)

// file describes the log's file, which has one TimedCall in JSON on each line. Only Run uses it.
type file struct {
	bytes    int64
	lines    int
	oldestMs int64
	damaged  bool // it may have a part of a line, or lack calls
}

func (f *file) count(e *Entry, lineBytes int) {
	f.bytes, f.lines, f.oldestMs = f.bytes+int64(lineBytes), f.lines+1, min(f.oldestMs, e.TimeMs)
}

// Run reads the file, and then saves new calls until ctx ends. Errors of the disk are logged, and do not stop the node.
func (l *Log) Run(ctx context.Context) error {
	f := &file{oldestMs: math.MaxInt64}
	if err := l.load(f); err != nil {
		f.damaged = true
		l.cfg.Logger.Warn("cannot read the call log; earlier calls are missing from it", "error", err)
	}
	l.expire()
	close(l.loaded)
	hourly := time.NewTicker(time.Hour)
	defer hourly.Stop()
	for failing := false; ; {
		select {
		case <-l.added:
		case <-hourly.C:
			l.expire()
		case <-ctx.Done():
		}
		last, pause := ctx.Err() != nil, saveInterval
		err := l.save(f)
		if err != nil {
			if !failing {
				l.cfg.Logger.Warn("cannot save the call log; a restart would lose its newest calls", "error", err)
			}
			f.damaged, pause = true, retryInterval
			wait.Signal(l.added)
		}
		if failing = err != nil; last {
			return nil
		}
		_ = wait.Real{}.Sleep(ctx, pause) // if ctx ends, the next round is the last
	}
}

// load puts the calls in the file before those that were added meanwhile. It skips damaged lines, such as one that a crash has cut.
func (l *Log) load(f *file) error {
	in, err := l.cfg.FS.Open(l.cfg.Path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer in.Close()
	stored := map[Key][]*Entry{}
	for r := bufio.NewReaderSize(in, lineBytesMax); err == nil || errors.Is(err, bufio.ErrBufferFull); {
		var line []byte
		line, err = r.ReadSlice('\n')
		call := &vipkvpb.TimedCall{}
		if err != nil || (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(line, call) != nil {
			f.damaged = f.damaged || len(line) > 0
			continue
		}
		key, e := Key{call.TenantId, call.Code}, newEntry(call)
		stored[key] = append(newest(stored[key], queueCallsMax), e)
		f.count(e, len(line))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, entries := range stored {
		q := l.queueLocked(key)
		l.setLocked(q, slices.Concat(entries, q.entries))
	}
	l.shrinkLocked()
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// save appends the new calls to the file, or replaces it. Appends are not synced, so that they do not compete with Raft's log.
func (l *Log) save(f *file) error {
	expired := f.oldestMs < l.cfg.NowMs()-keepMs-dayMs
	if expired {
		l.expire()
	}
	l.mu.Lock()
	entries := l.mu.unsaved
	l.mu.unsaved = nil
	replace := f.damaged || expired || len(entries) == nodeCallsMax || f.lines+len(entries) > 2*l.mu.total+spareLines
	if replace {
		entries = make([]*Entry, 0, l.mu.total)
		for _, q := range l.mu.queues {
			entries = append(entries, q.entries...)
		}
	}
	l.mu.Unlock()
	if replace {
		return l.replace(f, entries)
	}
	if len(entries) == 0 {
		return nil
	}
	out, err := l.cfg.FS.OpenReadWrite(l.cfg.Path, "unspecified")
	if err != nil {
		return err
	}
	return errors.Join(f.append(out, entries), out.Close())
}

// replace writes a new file. A crash leaves the old one or the new one.
func (l *Log) replace(f *file, entries []*Entry) error {
	temporary := l.cfg.Path + ".tmp"
	out, err := engine.CreateFile(l.cfg.FS, temporary)
	if err != nil {
		return err
	}
	*f = file{oldestMs: math.MaxInt64}
	if err := errors.Join(f.append(out, entries), out.Sync(), out.Close()); err != nil {
		return errors.Join(err, l.cfg.FS.Remove(temporary))
	}
	return l.cfg.FS.Rename(temporary, l.cfg.Path)
}

func (f *file) append(out io.WriterAt, entries []*Entry) error {
	w := bufio.NewWriter(io.NewOffsetWriter(out, f.bytes))
	for _, e := range entries {
		line, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(e.decode())
		if err == nil {
			_, err = w.Write(append(line, '\n'))
		}
		if err != nil {
			return err
		}
		f.count(e, len(line)+1)
	}
	return w.Flush()
}
