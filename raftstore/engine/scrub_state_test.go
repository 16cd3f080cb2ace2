package engine_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func kibKey(i int) []byte { return keys.Data(fmt.Appendf(nil, "%08d", i)) }

// storeOfKiBs returns a closed store with rows of 1 KiB, in tables of 1 MiB.
func storeOfKiBs(t *testing.T, rows int) engine.FS {
	fs, random, value := engine.MemFS(), rand.NewChaCha8([32]byte{}), make([]byte, 1<<10)
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, ScrubDelay: time.Hour})
	must(t, err)
	for first := 0; first < rows; first += 1 << 10 {
		var b storage.Batch
		for i := range 1 << 10 {
			_, _ = random.Read(value) // never fails
			b.Set(kibKey(first+i), value)
		}
		must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, true)))
	}
	must(t, e.Close())
	return fs
}

func TestScrubContinuesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day, tick = 24 * time.Hour, 10 * time.Millisecond
		fs, format, estimated := storeOfKiBs(t, 12<<10), version.Resumption-1, false
		// scrubFor opens the store for a while, and returns for how long it has scrubbed.
		scrubFor := func(d time.Duration) (busy time.Duration) {
			e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, ScrubDelay: time.Millisecond, ScrubAtStartBytes: 1})
			must(t, err)
			must(t, engine.WriteIdentity(e, engine.Identity{FormatVersion: uint32(format)}))
			for range d / tick {
				time.Sleep(tick)
				if p := e.Metrics().Scrub; p != nil {
					busy, estimated = busy+tick, estimated || p.LeftMs > 0
				}
			}
			must(t, e.Close())
			return busy
		}
		whole := scrubFor(5 * time.Second)
		expect := func(when string, want time.Duration) {
			if got := scrubFor(2 * whole); (got-want).Abs() > want/3 || !estimated {
				t.Errorf("%s, the scrub takes %v of %v; with an estimate: %t", when, got, whole, estimated)
			}
		}
		expect("before the gate", whole)
		format = version.Resumption
		scrubFor(whole / 2)
		expect("after half of it", whole/2)
		time.Sleep(6 * day)
		expect("after six days", 0)
		time.Sleep(day)
		expect("after a week", whole)
		for content, want := range map[string]time.Duration{
			`{"after":9000,"last":9001,"left_out":false,"ended_ms":0}`:                       0,
			`{"after":9000,"last":9001,"left_out":"damaged"}`:                                whole,
			fmt.Sprintf(`{"ended_ms":%d}`, time.Now().Add(day).UnixMilli()):                  whole,
			fmt.Sprintf(`{"ended_ms":%d,"left_out":true}`, time.Now().Add(-day).UnixMilli()): whole,
		} {
			must(t, engine.WriteFile(fs, fs.PathJoin(storeDir, "SCRUB"), []byte(content)))
			expect("with "+content, want)
		}
	})
}
