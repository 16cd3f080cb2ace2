package migrate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// copies are the copied stores of a cluster.
type copies struct {
	clusterID [16]byte
	nodes     []*node
	state     string                     // changes if the old cluster runs again
	streams   map[uint32]map[string]bool // by tenant
}

type node struct {
	dir, client, peer string
	id                engine.Identity
}

func (c *copies) streamNames(tenant uint32) []string {
	return slices.Sorted(maps.Keys(c.streams[tenant]))
}

// copyStores copies the stores into work, and checks that they are of one cluster of bea3461.
func copyStores(ctx context.Context, dirs []string, work string) (*copies, error) {
	for _, dir := range dirs {
		lock, err := lockShared(dir)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", dir, err)
		}
		defer lock.Close()
	}
	c, boots := &copies{streams: map[uint32]map[string]bool{}}, []string{}
	for i, dir := range dirs {
		n := &node{dir: filepath.Join(work, strconv.Itoa(i+1))}
		if err := errors.Join(ctx.Err(), os.CopyFS(n.dir, storeFiles{os.DirFS(dir)})); err != nil {
			return nil, fmt.Errorf("copy %s: %w", dir, err)
		}
		boot, err := c.add(n)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", dir, err)
		}
		boots = append(boots, fmt.Sprintf("%d:%x", n.id.StoreID, boot))
	}
	slices.Sort(boots)
	c.state = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, boots)))
	return c, c.readdress()
}

// lockShared fails if a node runs on dir, and keeps one from starting. Unlike the engine's lock, it writes nothing.
func lockShared(dir string) (*os.File, error) {
	f, err := os.Open(filepath.Join(dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("not the data directory of a node: %w", err)
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		err = engine.ErrLocked
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// add reads a copy's identity and its streams' names. It returns the count of the store's starts.
func (c *copies) add(n *node) (boot []byte, err error) {
	e, err := engine.OpenReadOnly(engine.DefaultFS(), n.dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	if n.id, err = engine.ReadIdentity(e); err != nil {
		return nil, err
	}
	if _, err := e.Get(keys.Store("generation")); !errors.Is(err, storage.ErrNotFound) {
		return nil, errors.Join(err, errors.New("a release has written this directory: it needs no migration"))
	}
	switch {
	case len(c.nodes) > 0 && n.id.ClusterID != c.clusterID:
		return nil, errors.New("belongs to another cluster than the first directory")
	case slices.ContainsFunc(c.nodes, func(other *node) bool { return other.id.StoreID == n.id.StoreID }):
		return nil, fmt.Errorf("store %d is given twice", n.id.StoreID)
	}
	c.clusterID, c.nodes = n.id.ClusterID, append(c.nodes, n)
	if err := c.findStreams(e); err != nil {
		return nil, err
	}
	return e.Get(keys.Store("boot"))
}

// findStreams collects the names of the streams in a store. A row's key is the tenant (4 bytes), 's', the name with
// each 00 as 00 FF, then 00 01 and more.
func (c *copies) findStreams(r storage.Reader) error {
	lower, upper := keys.DataSpan(nil, nil)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return err
	}
	for ok := it.SeekGE(lower); ok; {
		engineKey, _ := it.Item()
		key, _, err := keys.ParseData(engineKey)
		if err != nil || len(key) < 5 {
			return errors.Join(fmt.Errorf("malformed key %x", engineKey), it.Close())
		}
		end := bytes.Index(key[5:], []byte{0, 1})
		switch {
		case key[4] < 's':
			ok = it.SeekGE(keys.Data(slices.Concat(key[:4], []byte{'s'})))
		case key[4] > 's' || end < 0:
			return errors.Join(fmt.Errorf("malformed key %x", engineKey), it.Close())
		default:
			tenant := binary.BigEndian.Uint32(key)
			if c.streams[tenant] == nil {
				c.streams[tenant] = map[string]bool{}
			}
			c.streams[tenant][string(bytes.ReplaceAll(key[5:5+end], []byte{0, 0xff}, []byte{0}))] = true
			ok = it.SeekGE(keys.Data(slices.Concat(key[:5+end], []byte{0, 2})))
		}
	}
	return it.Close()
}

// readdress gives each node free ports on loopback, and writes them to the address book of each copy.
func (c *copies) readdress() error {
	book := &internalpb.HeartbeatResponse{}
	for _, n := range c.nodes {
		for _, address := range []*string{&n.client, &n.peer} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			defer l.Close()
			*address = l.Addr().String()
		}
		book.Nodes = append(book.Nodes, &internalpb.NodeInfo{NodeId: uint64(n.id.NodeID), ClientAddress: n.client, PeerAddress: n.peer})
		book.NodeOfStore = append(book.NodeOfStore, uint64(n.id.StoreID), uint64(n.id.NodeID))
	}
	value, err := gproto.Marshal(book)
	if err != nil {
		return err
	}
	for _, n := range c.nodes {
		e, err := engine.OpenPebble(n.dir, engine.Options{Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		var b storage.Batch
		b.Set(keys.Store("peers"), value)
		if err := errors.Join(e.Commit(&b, true), e.Close()); err != nil {
			return fmt.Errorf("write the addresses to a copy: %w", err)
		}
	}
	return nil
}
