package engine

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

func TestSyncOfATableCoversItsBuffer(t *testing.T) {
	disk, block := NewCrashableMemFS(), bytes.Repeat([]byte("b"), 8<<10)
	const blocks = 40
	// Pebble's own writes would exceed this number.
	counted := faultfs.InjectFS(disk, faultfs.FaultRule{Ops: faultfs.FaultWrite, Skip: blocks*len(block)/tableWriteBytes + 1, Err: syscall.EIO})
	file, err := (&bufferedFS{FS: counted}).Create("1.sst", compactionCategory)
	for i := 0; i < blocks && err == nil; i++ {
		_, err = file.Write(block)
	}
	if err = errors.Join(err, file.Sync(), syncDir(disk, "")); err != nil {
		t.Fatal(err)
	}
	kept, err := disk.CrashClone().Open("1.sst")
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(kept)
	if err != nil || !bytes.Equal(content, bytes.Repeat(block, blocks)) {
		t.Errorf("%d bytes survive a crash, want %d: %v", len(content), blocks*len(block), err)
	}
	if _, err = file.Write(block); err != nil {
		t.Fatal(err)
	}
	if err := file.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("a sync after a failed write returns %v", err)
	}
}
