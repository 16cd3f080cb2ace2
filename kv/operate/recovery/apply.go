package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	partialSuffix = ".partial"      // of the directory in which the result is built
	lockFile      = "recovery.lock" // marks that directory as ours, and keeps a second process out
	resultFile    = "recovery.json" // a Result
)

// ErrNotNeeded means that the survivors can continue as they are.
var ErrNotNeeded = errors.New("these nodes are a quorum of every range, so there is nothing to recover: start them, " +
	"and the cluster replaces the other nodes' replicas")

// Result describes a recovered cluster. Apply saves it beside the nodes' directories.
type Result struct {
	Plan      *Plan
	Cluster   [16]byte // the new cluster's id
	Nodes     []Node
	Suspended []string // names of the tenants that wait for the operator's confirmation
	Index     IndexRepairs
	Rehearsal bool // as in Config
	Repeated  bool `json:"-"` // an earlier call has done the work
}

// Node is a node of a recovered cluster. Its paths are absolute.
type Node struct {
	ID                proto.NodeID
	Source            node.Copy
	DataDir, Identity string
}

// Apply builds the new cluster in the directory out, which must not exist. It needs as much space there as the
// survivors have data. Before it writes anything, it calls agree with the plan, and stops if that returns an error.
//
// After an interruption, the same call begins anew. If out holds the result of the same call, Apply returns that result.
func Apply(ctx context.Context, cfg Config, out string, agree func(*Plan) error) (result *Result, err error) {
	cfg.Survivors = slices.Clone(cfg.Survivors)
	if out, err = resolve(out, cfg.Survivors); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(out); !errors.Is(err, fs.ErrNotExist) {
		return earlierResult(out, cfg)
	}
	s := &site{cfg: cfg}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.open(); err != nil {
		return nil, err
	}
	result = &Result{Rehearsal: cfg.Rehearsal}
	if result.Plan, err = s.examine(ctx); err != nil {
		return nil, err
	}
	if !result.Plan.Needed() {
		return nil, ErrNotNeeded
	}
	if err := agree(result.Plan); err != nil {
		return nil, err
	}
	partial := out + partialSuffix
	lock, err := claim(partial)
	if err != nil {
		return nil, err
	}
	s.closers = append(s.closers, lock.Close)
	if err := s.build(ctx, partial, out, result); err != nil {
		return nil, fmt.Errorf("%w (the survivors are unchanged, and the command can be repeated; until then %s takes space)",
			err, partial)
	}
	if err := os.Rename(partial, out); err != nil { // I2
		return nil, err
	}
	return result, syncDir(filepath.Dir(out))
}

// resolve makes out and the survivors' paths absolute, and keeps out away from the survivors (I1).
func resolve(out string, survivors []node.Copy) (_ string, err error) {
	if out, err = filepath.Abs(out); err != nil {
		return "", err
	}
	for i, c := range survivors {
		if survivors[i].DataDir, err = filepath.Abs(c.DataDir); err != nil {
			return "", err
		}
		if encryption.CheckSecretPlace("", out, c.DataDir) != nil {
			return "", fmt.Errorf("%s lies inside the survivor %s, which must not change: choose another place", out, c.DataDir)
		}
		if encryption.CheckSecretPlace("", c.DataDir, out+partialSuffix) != nil {
			return "", fmt.Errorf("%s is a part of an unfinished recovery: give the survivor's own directory", c.DataDir)
		}
	}
	return out, nil
}

func earlierResult(out string, cfg Config) (*Result, error) {
	const resultBytesMax = 1 << 30
	result := &Result{Repeated: true}
	saved, err := input.ReadAtMost(filepath.Join(out, resultFile), resultBytesMax)
	if err != nil || json.Unmarshal(saved, result) != nil || result.Plan == nil || len(result.Plan.Spans) == 0 ||
		result.Rehearsal != cfg.Rehearsal ||
		!slices.EqualFunc(result.Nodes, cfg.Survivors, func(n Node, c node.Copy) bool { return n.Source == c }) {
		return nil, fmt.Errorf("%s: %w, and is not the result of this recovery: choose another place", out, fs.ErrExist)
	}
	return result, syncDir(filepath.Dir(out))
}

// claim makes the directory for the unfinished result and locks it. It deletes what an interrupted call has left there.
func claim(partial string) (io.Closer, error) {
	if err := os.Mkdir(partial, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	entries, err := os.ReadDir(partial)
	if err != nil {
		return nil, err
	}
	if len(entries) > 0 && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lockFile }) {
		return nil, fmt.Errorf("%s: %w, and was not made by a recovery: move it away", partial, fs.ErrExist)
	}
	lock, err := engine.DefaultFS().Lock(filepath.Join(partial, lockFile))
	if err != nil {
		return nil, fmt.Errorf("lock %s, which another recovery may be using: %w", partial, err)
	}
	err = syncDir(partial)
	for _, e := range entries {
		if e.Name() != lockFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(partial, e.Name())))
		}
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// build durably writes the new cluster to partial. result names the paths that it will have in out.
func (s *site) build(ctx context.Context, partial, out string, result *Result) (err error) {
	var copies []node.Copy
	for i, c := range s.cfg.Survivors {
		id := s.stores[i].id.NodeID
		name := fmt.Sprint("node", id)
		copies = append(copies, node.Copy{DataDir: filepath.Join(partial, name), PeerAddress: c.PeerAddress})
		if err := s.copyNode(ctx, c.DataDir, copies[i].DataDir); err != nil {
			return fmt.Errorf("copy %s: %w", c.DataDir, err)
		}
		dir := filepath.Join(out, name)
		result.Nodes = append(result.Nodes, Node{ID: id, Source: c, DataDir: dir, Identity: string(identity.DirFor(dir))})
	}
	if err := s.rebuild(ctx, copies, result); err != nil {
		return err
	}
	restored, err := s.found(copies)
	if err != nil {
		return err
	}
	result.Cluster = restored[0].Member.Cluster
	saved, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return errors.Join(encryption.WritePrivate(filepath.Join(partial, resultFile), saved), syncDir(partial), ctx.Err())
}

// found makes the rebuilt stores a cluster of their own.
func (s *site) found(copies []node.Copy) ([]node.Restored, error) {
	if s.cfg.Rehearsal {
		return node.Restore(s.cfg.Keyfile, copies)
	}
	var addresses []string
	for _, st := range s.stores {
		peers, err := member.OpenPeers(st.e)
		if err != nil {
			return nil, err
		}
		for _, other := range peers.Others(0) {
			addresses = append(addresses, other.Addr)
		}
	}
	slices.Sort(addresses)
	return node.Supersede(s.cfg.Keyfile, copies, slices.Compact(addresses))
}

// copyNode copies a node's store and its audit log. The audit log has the calls that were made while the majority was
// lost, and the node passes them on to the new cluster.
func (s *site) copyNode(ctx context.Context, from, to string) error {
	if err := s.copyFiles(ctx, from, to); err != nil {
		return err
	}
	auditDir := filepath.Join(from, node.AuditDir)
	if _, err := os.Stat(auditDir); errors.Is(err, fs.ErrNotExist) { // written by a release without an audit log
		return nil
	}
	if err := s.copyFiles(ctx, auditDir, filepath.Join(to, node.AuditDir)); err != nil {
		return err
	}
	return syncDir(to)
}

// copyFiles copies the files of a directory. Links would not do, because the engine shortens a file before it deletes it.
// The record of what was synced is copied too, so that the copy is checked as strictly as the original.
func (s *site) copyFiles(ctx context.Context, from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	// Closing any descriptor of the lock file would end this process's lock. Apart from the audit log, the directories
	// hold only unfinished range snapshots, and staged tables, which the replay reads from the original.
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.IsDir() || e.Name() == "LOCK" || e.Name() == engine.Ballast
	})
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for i, e := range entries {
		s.cfg.report("copying "+from, int64(i), int64(len(entries)))
		if err := errors.Join(ctx.Err(), copyFile(filepath.Join(from, e.Name()), filepath.Join(to, e.Name()))); err != nil {
			return err
		}
	}
	return syncDir(to)
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Sync(), target.Close())
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
