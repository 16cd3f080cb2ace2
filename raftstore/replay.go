package raftstore

import (
	"context"
	"log/slog"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/raftstore/staged"
)

// Replay calls replica.Replay on the engine of a stopped store. It syncs nothing, and only reads the staged tables in dataDir.
func Replay(ctx context.Context, e engine.Engine, dataDir string, store proto.StoreID, survivors []storage.Reader, whole map[proto.RangeID]bool) error {
	cfg := replica.DefaultConfig()
	cfg.Store, cfg.Reader, cfg.Logger = store, e, raftLogger{slog.New(slog.DiscardHandler)}
	fs := engine.DefaultFS()
	return replica.Replay(cfg, survivors, whole, func(b *storage.Batch) error { return e.Commit(b, false) }, func(in replica.Ingest) error {
		return commitTable(ctx, e, fs, fs.PathJoin(dataDir, StagedDirName, staged.Name(in.Table)), in)
	})
}
