package raftstore

import (
	"log/slog"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Replay calls replica.Replay on the engine of a stopped store. It syncs nothing.
func Replay(e engine.Engine, store proto.StoreID, survivors []storage.Reader, whole map[proto.RangeID]bool) error {
	cfg := replica.DefaultConfig()
	cfg.Store, cfg.Reader, cfg.Logger = store, e, raftLogger{slog.New(slog.DiscardHandler)}
	return replica.Replay(cfg, survivors, whole, func(b *storage.Batch) error { return e.Commit(b, false) })
}
