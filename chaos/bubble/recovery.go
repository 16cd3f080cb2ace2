package bubble

import (
	"context"
	"path/filepath"

	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/operate/recovery"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Recover does what vipkv cluster recover apply does. It returns the directories of the recovered nodes: survivors[i]
// becomes node i+1 of c. The survivors may belong to a neighbor, and must be stopped or copies.
func (c *Cluster) Recover(ctx context.Context, rehearsal bool, survivors ...Dirs) (dirs []Dirs, _ *recovery.Result, err error) {
	cfg := recovery.Config{Keyfile: c.Keyfile(), Rehearsal: rehearsal}
	if cfg.Survivors, err = c.CopyToDisk(survivors, func(i int) string { return c.hostPort(i+1, peerPort) }); err != nil {
		return nil, nil, err
	}
	out := filepath.Join(filepath.Dir(cfg.Survivors[0].DataDir), "recovered")
	result, err := recovery.Apply(ctx, cfg, out, func(*recovery.Plan) error { return nil })
	if err != nil {
		return nil, nil, err
	}
	for _, n := range result.Nodes {
		d := Dirs{Disk: engine.NewCrashableMemFS(), Identity: identity.Dir(n.Identity)}
		if err := copyDir(d.Disk, dataDir, engine.DefaultFS(), n.DataDir); err != nil {
			return nil, nil, err
		}
		dirs = append(dirs, d)
	}
	return dirs, result, nil
}

// RecoverBeside recovers a cluster from one survivor of c, at another address, and starts it.
func (c *Cluster) RecoverBeside(ctx context.Context, rehearsal bool, survivor Dirs) (*Cluster, error) {
	r, err := c.NewNeighbor()
	if err != nil {
		return nil, err
	}
	r.AdminFile = c.AdminFile
	dirs, _, err := r.Recover(ctx, rehearsal, survivor)
	if err != nil {
		return nil, err
	}
	return r, r.Start(r.AddStopped(dirs[0]))
}
