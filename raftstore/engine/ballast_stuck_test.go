package engine

import (
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// Where preallocation reserves nothing, the ballast is written byte by byte, which takes seconds.
func TestCompactionsDoNotWaitWhileTheBallastIsMade(t *testing.T) {
	writing, goOn := make(chan struct{}), make(chan struct{})
	hang := sync.OnceValue(func() bool { close(writing); <-goOn; return false })
	fs := faultfs.InjectFS(faultfs.NewSmallFS(MemFS(), 64<<20), faultfs.FaultRule{Ops: faultfs.FaultWrite, Path: Ballast, Active: hang})
	b, err := newBallast(fs, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	made, checked := make(chan error, 1), make(chan error, 1)
	go func() { made <- b.restore() }()
	<-writing
	go func() { checked <- (&fence{ballast: b}).checkSpace() }()
	select {
	case err = <-checked:
	case <-time.After(20 * time.Second):
		t.Error("a compaction's check of the free space waits")
	}
	close(goOn)
	if made := <-made; err != nil || made != nil {
		t.Error(err, made)
	}
}
