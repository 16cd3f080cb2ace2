package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/lineage"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Copy is a copy of a node's data directory, with the peer address of the node that will run on it.
type Copy struct {
	DataDir     string
	PeerAddress string
}

// Restored is one node of a restored cluster.
type Restored struct {
	Copy
	Identity identity.Dir     // the node's new identity directory
	Member   authority.Member // the node's ids in the new cluster
}

// openedCopy is a copy with its store open.
type openedCopy struct {
	Copy
	store engine.Engine
	id    engine.Identity // the store's ids in the old cluster
	// newClusterID is the id of the new cluster if an earlier restoration of these copies was interrupted; otherwise
	// zero.
	newClusterID      [16]byte
	bootCount         uint64 // how often the store has been started
	certificateNumber uint64 // number of the node's newest certificate in the old cluster
}

// restoringRecord names a local record that marks a store as being restored. Its value is the id of the new cluster,
// followed by the id of the old cluster.
const restoringRecord = "restoring"

// Restore makes a new cluster from copies of data directories, which must have been made while all nodes of the old
// cluster were stopped. The new cluster has its own id, so nodes of the two clusters never connect to each other. The
// authority, the credentials and the tenants' data are kept. Each node gets a new identity directory beside its data
// directory.
//
// Before it changes anything, Restore checks the copies. It fails if they lack a quorum of some range, or if a node
// kept running after its copy was made (see checkNoStaleCopy). Another call with the same copies completes an
// interrupted restoration.
func Restore(keyfile string, copies []Copy) (out []Restored, err error) {
	return restore(keyfile, copies, descent{kind: lineage.Copy})
}

// Supersede is Restore for a cluster that replaces the old one, whose nodes stop serving when they meet it. peerAddresses
// are their last known addresses.
func Supersede(keyfile string, copies []Copy, peerAddresses []string) ([]Restored, error) {
	return restore(keyfile, copies, descent{kind: lineage.Recovery, peerAddresses: peerAddresses})
}

func restore(keyfile string, copies []Copy, from descent) (out []Restored, err error) {
	k, err := encryption.LoadKeyfile(keyfile)
	if err != nil {
		return nil, err
	}
	system, err := encryption.SystemDomain(k, encryption.Options{})
	if err != nil {
		return nil, err
	}
	defer system.Close()
	var stores []*openedCopy
	defer func() {
		for _, o := range stores {
			err = errors.Join(err, o.store.Close())
		}
	}()
	for _, c := range copies {
		o, err := openCopy(c, k)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.DataDir, err)
		}
		stores = append(stores, o)
	}
	if out, err = alreadyRestored(stores); err != nil {
		return nil, err
	}
	if out != nil {
		return out, unmarkRestoring(stores)
	}
	if err := checkNoIdentity(stores); err != nil {
		return nil, err
	}
	if err := checkSameCluster(stores); err != nil {
		return nil, err
	}
	if err := checkNoStaleCopy(stores); err != nil {
		return nil, err
	}
	found, err := findRanges(stores)
	if err != nil {
		return nil, err
	}
	if err := found.checkComplete(); err != nil {
		return nil, err
	}
	signer, err := found.readRecords(system, stores, &from)
	if err != nil {
		return nil, err
	}
	return formNewCluster(stores, k, signer, from)
}

func openCopy(c Copy, k *encryption.Keyfile) (*openedCopy, error) {
	fs := engine.DefaultFS()
	exists, err := engine.IsStore(fs, c.DataDir)
	if err == nil && !exists {
		err = errors.New("this is not the data directory of a node")
	}
	if err == nil {
		err = engine.CheckDir(fs, c.DataDir)
	}
	if err == nil {
		err = checkStoreReleased(fs, c.DataDir)
	}
	if err != nil {
		return nil, err
	}
	e, err := engine.OpenPebble(c.DataDir, engine.Options{FS: fs})
	if err != nil {
		return nil, err
	}
	o := &openedCopy{Copy: c, store: e}
	o.id, err = engine.ReadIdentity(e)
	if err == nil {
		err = checkKeyfile(e, k)
	}
	if err == nil {
		err = o.readRestoring()
	}
	if err == nil {
		o.bootCount, err = readNumber(e, bootRecord)
	}
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return o, nil
}

// readRestoring reads the record of an interrupted restoration, if there is one.
func (o *openedCopy) readRestoring() error {
	v, err := o.store.Get(keys.Store(restoringRecord))
	if err == nil && len(v) == 2*len(o.newClusterID) {
		copy(o.newClusterID[:], v)
		copy(o.id.ClusterID[:], v[len(o.newClusterID):])
		return nil
	}
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return fmt.Errorf("read the record %q: %w", restoringRecord, err)
	}
	return nil
}

// checkNotRestoring fails if the restoration of a store was interrupted. The store may still have the id and the
// address book of the old cluster, so no node may run on it.
func checkNotRestoring(e engine.Engine) error {
	_, err := e.Get(keys.Store(restoringRecord))
	if errors.Is(err, storage.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the record %q: %w", restoringRecord, err)
	}
	return errors.New("the restoration of this data directory was interrupted: " +
		"restore the same copies again")
}

// alreadyRestored detects a restoration that was interrupted in its last step, unmarkRestoring. It returns the nodes of
// the new cluster if it detects such a restoration, and otherwise nil. After such an interruption only unmarkRestoring
// may be repeated, because nodes may already have run on the stores whose restoringRecord has been deleted.
func alreadyRestored(stores []*openedCopy) (out []Restored, err error) {
	var cluster [16]byte
	marked := 0
	for _, o := range stores {
		if o.newClusterID != [16]byte{} {
			cluster, marked = o.newClusterID, marked+1
		}
	}
	if marked == 0 || marked == len(stores) {
		return nil, nil
	}
	for _, o := range stores {
		store, err := engine.ReadIdentity(o.store)
		if err != nil || store.ClusterID != cluster {
			return nil, err
		}
		identityDir := identity.DirFor(o.DataDir)
		id, err := identityDir.Member()
		if err != nil || id == nil || !belongs(&store, id) {
			return nil, err
		}
		out = append(out, Restored{Copy: o.Copy, Identity: identityDir, Member: id.Member})
	}
	return out, nil
}

// checkNoIdentity fails if the identity directory beside a copy already holds a member identity, because Restore would
// overwrite that identity. It skips copies with a restoringRecord, since an interrupted restoration may have written
// their identities.
func checkNoIdentity(stores []*openedCopy) error {
	for _, o := range stores {
		if o.newClusterID != [16]byte{} {
			continue
		}
		identityDir := identity.DirFor(o.DataDir)
		if id, err := identityDir.Member(); err != nil || id != nil {
			return errors.Join(err, fmt.Errorf("%s holds the identity of a node: restore a copy of the "+
				"data directory alone, or remove the identity directory first", identityDir))
		}
	}
	return nil
}

// checkNoStaleCopy checks that no node kept running after its data directory was copied. Such a copy would lack entries
// that the node has acknowledged. The address book in each copy records the newest known process and generation of
// every node. A copy is stale if it is older than such a record in another copy.
func checkNoStaleCopy(stores []*openedCopy) error {
	for _, o := range stores {
		known, err := member.OpenPeers(o.store)
		if err != nil {
			return fmt.Errorf("%s: %w", o.DataDir, err)
		}
		for _, other := range stores {
			state := known.State(other.id.NodeID)
			if len(state.GetBoot()) == 0 || other == o {
				continue
			}
			p, err := nextProcess(other.store, [16]byte{})
			if err != nil {
				return fmt.Errorf("%s: %w", other.DataDir, err)
			}
			if !p.DescendsFrom(state.Boot, state.Generation) {
				return fmt.Errorf("%s is older than %s: node %d kept running after it was copied. "+
					"Copies must be made while all nodes are stopped",
					other.DataDir, o.DataDir, other.id.NodeID)
			}
		}
	}
	return nil
}

func checkSameCluster(stores []*openedCopy) error {
	if len(stores) == 0 {
		return errors.New("no data directory was given")
	}
	for i, o := range stores {
		if o.id.ClusterID != stores[0].id.ClusterID {
			return fmt.Errorf("%s and %s belong to different clusters",
				stores[0].DataDir, o.DataDir)
		}
		for _, other := range stores[:i] {
			if other.id.StoreID == o.id.StoreID {
				return fmt.Errorf("%s and %s are copies of the same node", other.DataDir, o.DataDir)
			}
		}
	}
	return nil
}

var errNoRecord = errors.New("the record does not exist")

// readRecords reads the system range. It returns the certificate authority, and sets certificateNumber in each store,
// and from.boundMs.
func (r ranges) readRecords(
	system *encryption.Domain, stores []*openedCopy, from *descent,
) (*authority.Authority, error) {
	found := r[proto.SystemRange]
	get := func(key string, into gproto.Message) error {
		res, err := member.EvaluateOffline(found.newestCopy.store, system, found.newest.Desc,
			&vipkvpb.GetRequest{Key: []byte(key)})
		if err == nil {
			answer := mvcc.AnswerOf[*vipkvpb.GetResponse](res.Response)
			err = errNoRecord
			if answer.Found {
				err = gproto.Unmarshal(answer.Value, into)
			}
		}
		if err != nil {
			return fmt.Errorf("read the record %q: %w", key, err)
		}
		return nil
	}
	for _, o := range stores {
		rec := &internalpb.NodeRecord{}
		if err := get(placement.NodeKey(o.id.NodeID), rec); err != nil {
			return nil, err
		}
		o.certificateNumber = rec.Issue
	}
	oracle := &internalpb.OracleRecord{}
	if err := get(placement.OracleKey, oracle); err != nil && !errors.Is(err, errNoRecord) { // the oracle may never have run
		return nil, err
	}
	from.boundMs = int64(oracle.UpperBoundMs)
	rec := &internalpb.AuthorityRecord{}
	if err := get(placement.AuthorityKey, rec); err != nil {
		return nil, err
	}
	return authority.Open(rec.Certificate, rec.Key)
}

// formNewCluster makes the stores members of a new cluster: it writes the new cluster id, an address book with the new
// addresses, and new identities for the nodes.
func formNewCluster(
	stores []*openedCopy, k *encryption.Keyfile, signer *authority.Authority, from descent,
) (out []Restored, err error) {
	cluster, err := markRestoring(stores)
	if err == nil {
		err = errors.Join(from.record(stores, cluster), from.orderBranches(stores))
	}
	if err != nil {
		return nil, err
	}
	book := &internalpb.AddressBook{}
	for _, o := range stores {
		// The system range still has the old addresses. Raise BootEpoch, the count of the node's starts, so that the
		// new address takes precedence (see member.Peers.Update).
		book.Nodes = append(book.Nodes, &internalpb.NodeInfo{
			NodeId: uint64(o.id.NodeID), PeerAddress: o.PeerAddress, BootEpoch: o.bootCount + 1})
		book.NodeOfStore = append(book.NodeOfStore, uint64(o.id.StoreID), uint64(o.id.NodeID))
	}
	for _, o := range stores {
		r := Restored{Copy: o.Copy, Identity: identity.DirFor(o.DataDir), Member: authority.Member{
			Cluster: cluster, Node: o.id.NodeID, Store: o.id.StoreID,
			CertificateNumber: o.certificateNumber + 1}}
		if err := o.moveToCluster(r, k, signer, book); err != nil {
			return nil, fmt.Errorf("%s: %w", o.DataDir, err)
		}
		out = append(out, r)
	}
	return out, unmarkRestoring(stores)
}

// unmarkRestoring ends a restoration. All stores must be members of the new cluster.
func unmarkRestoring(stores []*openedCopy) error {
	for _, o := range stores {
		var b storage.Batch
		b.Delete(keys.Store(restoringRecord))
		if err := o.store.Commit(&b, true); err != nil {
			return fmt.Errorf("%s: %w", o.DataDir, err)
		}
	}
	return nil
}

// markRestoring marks the stores as being restored, and returns the id of the new cluster. If an earlier restoration
// was interrupted, it reuses the id chosen then.
func markRestoring(stores []*openedCopy) (cluster [16]byte, err error) {
	_, _ = rand.Read(cluster[:]) // never fails
	for _, o := range stores {
		if o.newClusterID != [16]byte{} {
			cluster = o.newClusterID
		}
	}
	for _, o := range stores {
		ids := slices.Concat(cluster[:], o.id.ClusterID[:])
		if err := writeRecord(o.store, restoringRecord, ids); err != nil {
			return cluster, fmt.Errorf("%s: %w", o.DataDir, err)
		}
	}
	return cluster, nil
}

// moveToCluster gives the copy its identity and address book in the new cluster.
func (o *openedCopy) moveToCluster(r Restored, k *encryption.Keyfile, signer *authority.Authority,
	book *internalpb.AddressBook) error {
	id, err := r.Identity.EnsurePending()
	if err != nil {
		return err
	}
	pub, err := authority.PublicKey(id.Key)
	if err != nil {
		return err
	}
	cert, err := signer.SignMember(pub, r.Member)
	if err != nil {
		return err
	}
	if _, err := r.Identity.Certify(cert, signer.Certificate()); err != nil {
		return err
	}
	if err := member.WriteBook(o.store, book); err != nil {
		return err
	}
	// The copy keeps its format, so that the binary that wrote it can still run on it.
	if err := writeIdentity(o.store, k, r.Member, version.Of(o.id.FormatVersion)); err != nil {
		return err
	}
	return r.Identity.Confirm()
}

// CheckSurvivors checks that the stores belong to different nodes of one cluster, and that the keyfile is that
// cluster's. It reads only the stores' own records. stale is set, with the reason, if a node has kept running after its
// directory was copied, so that the copy may lack entries that the node has acknowledged.
func CheckSurvivors(k *encryption.Keyfile, copies []Copy, stores []engine.Engine) (stale, err error) {
	var opened []*openedCopy
	for i, e := range stores {
		o := &openedCopy{Copy: copies[i], store: e}
		if o.id, err = engine.ReadIdentity(e); err == nil {
			err = errors.Join(checkKeyfile(e, k), checkNotRestoring(e))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", o.DataDir, err)
		}
		opened = append(opened, o)
	}
	if err := checkSameCluster(opened); err != nil {
		return nil, err
	}
	return checkNoStaleCopy(opened), nil
}
