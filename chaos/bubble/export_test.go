package bubble

import (
	"crypto/rand"
	"errors"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// AgeHistory adds starts made-up entries to the start history in the data directory of a node that is not running.
func AgeHistory(d Dirs, starts int) error {
	e, err := engine.OpenPebble(dataDir, engine.Options{FS: d.Disk, CacheBytes: 8 << 20})
	if err != nil {
		return err
	}
	history, err := e.Get(keys.Store("history"))
	if err == nil {
		const entry = 16
		older := make([]byte, starts*entry)
		_, _ = rand.Read(older)
		history = append(older, history...)
		history = history[max(0, len(history)-512*entry):]
		var b storage.Batch
		b.Set(keys.Store("history"), history)
		err = e.Commit(&b, true)
	}
	return errors.Join(err, e.Close())
}
