package doctor

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/vault"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	syncSamples = 9
	// syncMax bounds the median time of a sync. Each write waits for one, and an election starts after a second.
	syncMax = 50 * time.Millisecond
	// openFilesMin lets each port hold 2,048 connections.
	openFilesMin = 8192
	dialTimeout  = 3 * time.Second
)

// Machine describes a node on this machine. The node may run or not, and may be new.
type Machine struct {
	FS               engine.FS
	DataDir, Keyfile string
	Identity         identity.Dir
	// Listen has the addresses on which the node listens, by the name of their flag.
	Listen map[string]string
	// Join has the peer addresses through which a new node joins.
	Join []string
	// DiskReserveBytes is the node's pin of that setting, or 0.
	DiskReserveBytes uint64
	// Vaults are the node's key services.
	Vaults []vault.Config
}

// Member is what CheckMachine has learnt for CheckCluster.
type Member struct {
	Cluster string              // the id; empty for a new node
	Keyfile *encryption.Keyfile // nil if it cannot be loaded
}

// CheckMachine checks that the node can start and work well.
func (r *Report) CheckMachine(ctx context.Context, m Machine) (member Member) {
	member.Keyfile = r.checkKeyfile(m)
	member.Cluster = r.checkIdentity(m)
	running := r.checkDirectory(ctx, m, member.Cluster != "")
	r.checkDisk(m)
	r.checkVaults(ctx, m.Vaults)
	var files unix.Rlimit
	if found := r.check("limits"); unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil && files.Max < openFilesMin {
		found("Raise the limit to 65536: LimitNOFILE in the systemd unit, or ulimit -n in the shell that starts the node.",
			"a process that this shell starts may open only %d files", files.Max)
	}
	if running {
		r.Note("the node is running, so its ports were not tried")
	} else {
		r.checkPorts(m)
	}
	if member.Cluster == "" && len(m.Join) > 0 {
		r.checkJoin(ctx, m.Join)
	}
	return member
}

func (r *Report) checkKeyfile(m Machine) *encryption.Keyfile {
	found := r.check("keyfile")
	k, err := encryption.LoadKeyfile(m.Keyfile)
	if err != nil {
		found("Put an intact copy of the cluster's keyfile there, owned by the node's user, with mode 600.", "%v", err)
	}
	if err := encryption.CheckSecretPlace("keyfile", m.Keyfile, m.DataDir); err != nil {
		found("Move the keyfile out of the data directory.", "%v", err)
	}
	return k
}

func (r *Report) checkIdentity(m Machine) (cluster string) {
	found := r.check("identity")
	if err := encryption.CheckSecretPlace("identity directory", string(m.Identity), m.DataDir); err != nil {
		found("Move the identity directory out of the data directory.", "%v", err)
	}
	id, err := m.Identity.Member()
	if err != nil {
		found("Run this command as the node's user. If the file is damaged, move the directory away, and let the node "+
			"join again with a token from vipkv node join-token create --node ID.", "%v", err)
	}
	if id == nil {
		return ""
	}
	if superseded, ok := errors.AsType[*identity.SupersededError](m.Identity.CheckNotSuperseded()); ok {
		found(superseded.Remedy(), "%v", superseded)
	}
	return hex.EncodeToString(id.Member.Cluster[:])
}

func (r *Report) checkDirectory(ctx context.Context, m Machine, member bool) (running bool) {
	found := r.check("directory")
	switch err := engine.CheckDir(m.FS, m.DataDir); {
	case errors.Is(err, engine.ErrLocked):
		return true
	case errors.Is(err, engine.ErrNewerFormat):
		found("Use the version of vipkv that wrote the directory, or a newer one.", "%v", err)
	case errors.Is(err, engine.ErrCorrupt):
		found(replaceDamaged, "%v", err)
	case err != nil:
		found("Name the node's own data directory or an empty one, and run this command as the node's user.", "%v", err)
	case member:
		if isStore, _ := engine.IsStore(m.FS, m.DataDir); !isStore {
			found("Mount the data disk. If it is lost, move the identity directory away and let the node join as a new one.",
				"%s holds no store, but %s belongs to a member of a cluster", m.DataDir, m.Identity)
		} else if err := tryStore(ctx, m); errors.Is(err, engine.ErrCorrupt) {
			found(replaceDamaged, "%v", err)
		} else if err != nil {
			r.Note("the store was not checked completely: %v", err)
		}
	}
	return false
}

const replaceDamaged = "If the disk has had an outage, start the node when it is back. Otherwise move the data and identity " +
	"directories away, let the node join again with vipkv node join, and remove its old id with vipkv node remove."

// tryStore makes the checks of a node's start and of a scrub, and changes nothing.
func tryStore(ctx context.Context, m Machine) error {
	store, err := engine.OpenReadOnly(m.FS, m.DataDir)
	if err != nil {
		return err
	}
	return errors.Join(store.VerifyTables(ctx), store.Close())
}

// checkDisk checks the disk of the data directory, or of its nearest parent that exists.
func (r *Report) checkDisk(m Machine) {
	dir := m.DataDir
	for _, err := m.FS.Stat(dir); errors.Is(err, os.ErrNotExist) && filepath.Dir(dir) != dir; _, err = m.FS.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	found := r.check("space")
	if usage, err := m.FS.GetDiskUsage(dir); err != nil {
		r.Note("the free space of %s is not known: %v", dir, err)
	} else if reserve := reserveOf(m.DiskReserveBytes, usage.TotalBytes); usage.AvailBytes < reserve {
		found("Free or enlarge the disk.", "%s has %d MiB free, and a node takes no new data below %s",
			dir, usage.AvailBytes>>20, input.FormatSize(reserve>>20<<20))
	}
	found = r.check("sync")
	if took, err := timeSync(m.FS, dir); err != nil {
		found("Make the directory writable for the node's user, or repair the disk.", "cannot write to %s: %v", dir, err)
	} else if took > syncMax {
		found("Put the data directory on a local SSD that other programs do not keep busy.",
			"a sync in %s takes %v; each write waits for one", dir, took.Round(time.Millisecond))
	}
}

func reserveOf(setting, diskBytes uint64) uint64 {
	if setting != 0 {
		return setting
	}
	return raftstore.DiskReserve(diskBytes)
}

// timeSync returns the median time of appending a page to a file and syncing it.
func timeSync(fs engine.FS, dir string) (time.Duration, error) {
	path := fs.PathJoin(dir, "vipkv-doctor-"+rand.Text())
	f, err := engine.CreateFile(fs, path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	// The name goes at once, because a node refuses a new directory that an interrupted run has left a file in.
	if err := fs.Remove(path); err != nil {
		return 0, err
	}
	var times []time.Duration
	for range syncSamples {
		began := time.Now()
		if _, err := f.Write(make([]byte, 4096)); err != nil {
			return 0, err
		}
		if err := f.SyncData(); err != nil {
			return 0, err
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}

func (r *Report) checkPorts(m Machine) {
	found := r.check("ports")
	for _, flag := range slices.Sorted(maps.Keys(m.Listen)) {
		l, err := net.Listen("tcp", m.Listen[flag])
		if err != nil {
			found("End the program that has the port, or give --"+flag+" a free address of this machine.", "%v", err)
			continue
		}
		defer l.Close() // not before the end, so that two flags with one port are found
	}
}

func (r *Report) checkJoin(ctx context.Context, addresses []string) {
	found := r.check("join")
	for _, address := range addresses {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
		if err != nil {
			found("Start that node, open its peer port to this machine, or correct --join.", "%v", err)
			continue
		}
		_ = conn.Close() // nothing was sent
	}
}
