package directlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"unsafe"

	"pgregory.net/rapid"
)

// memFile is a File and its Device, on a disk of limited size.
type memFile struct {
	cache, durable []byte
	room           int // the largest size of the file
	refuses        bool
	syncs          int // calls of SyncData
}

// WriteAt writes as much of p as there is room for.
func (f *memFile) WriteAt(p []byte, offset int64) (int, error) {
	end := max(int(offset), min(int(offset)+len(p), f.room))
	f.cache = append(f.cache, make([]byte, max(0, end-len(f.cache)))...)
	if n := copy(f.cache[offset:end], p); n < len(p) {
		return n, syscall.ENOSPC
	}
	return len(p), nil
}

func (f *memFile) SyncData() error { f.durable, f.syncs = slices.Clone(f.cache), f.syncs+1; return nil }
func (f *memFile) Close() error    { return nil }

func (f *memFile) WriteDurably(p []byte, offset int64) error {
	if (offset|int64(len(p))|int64(uintptr(unsafe.Pointer(&p[0]))))%blockBytes != 0 {
		return syscall.EINVAL
	} else if f.refuses {
		return errors.ErrUnsupported
	}
	if int(offset)+len(p) > len(f.durable) {
		return errors.New("a direct write extends the file")
	}
	copy(f.cache[offset:], p)
	copy(f.durable[offset:], p)
	return nil
}

func once(write func() error) error { return write() }

func TestFileHasExactlyTheSyncedBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const old = 0xff
		former := bytes.Repeat([]byte{old}, rapid.SampledFrom([]int{0, 5000, 300_000}).Draw(t, "former size"))
		f := &memFile{cache: former, durable: slices.Clone(former), room: 80 * blockBytes}
		var log []byte
		retry := func(write func() error) error { // as the engine does with its ballast
			err := write()
			if errors.Is(err, syscall.ENOSPC) {
				if f.room >= len(log)+3*bufferBytes {
					t.Fatalf("a log of %d bytes does not fit into %d", len(log), f.room)
				}
				f.room += 3 * bufferBytes
				err = write()
			}
			return err
		}
		w, random, synced := NewWriter(f, int64(len(former)), f, retry), rand.NewChaCha8([32]byte{}), 0
		sizes := rapid.OneOf(rapid.IntRange(0, 9000), rapid.SampledFrom([]int{blockBytes, bufferBytes - 1, bufferBytes, 2*bufferBytes + 1}))
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			rest := make([]byte, sizes.Draw(t, "size"))
			_, _ = random.Read(rest)
			log = append(log, rest...)
			err := retry(func() error {
				n, err := w.Write(rest)
				rest = rest[n:]
				return err
			})
			f.refuses = f.refuses || rapid.IntRange(0, 30).Draw(t, "refusal") == 17
			if err == nil && rapid.Bool().Draw(t, "sync") {
				err, synced = w.Sync(), len(log)
				tail := f.durable[min(synced, len(f.durable)):]
				if bytes.Count(tail, []byte{0})+bytes.Count(tail, []byte{old}) != len(tail) {
					t.Fatal("the log's end is followed by other bytes than zeros and the former content")
				}
			}
			if err != nil || !bytes.HasPrefix(f.durable, log[:synced]) {
				t.Fatalf("the disk lacks some of %d synced bytes: %v", synced, err)
			}
			if len(f.cache) > max(len(former), len(log)+blockBytes+zeroBytes) {
				t.Fatalf("a log of %d bytes takes %d", len(log), len(f.cache))
			}
		}
	})
}

func TestSmallSyncsRarelyExtendTheFile(t *testing.T) {
	f := &memFile{room: 1 << 30}
	w := NewWriter(f, 0, f, once)
	for range 1000 {
		if _, err := w.Write(make([]byte, 1000)); errors.Join(err, w.Sync()) != nil {
			t.Fatal("a write has failed")
		}
	}
	if f.syncs != 4 {
		t.Errorf("%d syncs have extended the file", f.syncs)
	}
}

func TestZerosNeverFillTheDisk(t *testing.T) {
	f := &memFile{room: 3 * blockBytes}
	w := NewWriter(f, 0, f, once)
	for i := range 4 {
		_, _ = w.Write(make([]byte, blockBytes))
		if err := w.Sync(); errors.Is(err, syscall.ENOSPC) != (i == 3) {
			t.Errorf("block %d of 3: %v", i+1, err)
		}
	}
}
