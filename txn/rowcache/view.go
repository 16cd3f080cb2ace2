package rowcache

import (
	"errors"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// ErrChanged is the error of a View that needs the store, but has already returned a row that may have changed since.
var ErrChanged = errors.New("a cached row has changed during the read")

// Options describe a View.
type Options struct {
	// Since must have been taken before the store was found to lead the range under Stamp. So each change that had ended
	// by then is either in the store, or never will be.
	Since Tick
	Stamp Stamp
	Class mvcc.CacheClass // the cells that the view uses and adds
	// Start and End are the range's span.
	Start, End []byte
	// Sealer, if set, lets the view add conversations with their members.
	Sealer mvcc.Sealer
	// Latched is true if the caller's latches keep other commands from changing what it reads. The view then never fails
	// with ErrChanged.
	Latched bool
	// Open returns a view of the store in which Stamp holds. It is called at most once, and only if needed.
	Open func() (storage.View, error)
}

// View is a storage.View of one range that reads from the cache where it can (I3). It differs from the store in two ways:
// a seek to a key without a timestamp may pass over the key's marks, and mvcc.Cell.Trim and Sparse apply. It is not safe for
// concurrent use.
type View struct {
	cache *Cache
	o     Options
	stamp []byte // o.Stamp, encoded

	store        storage.View // nil until it is needed
	err          error        // why the store could not be opened
	used         []*stripe    // of the cells that were used before the store was opened
	hits, misses uint64
	idle         []*iter // closed iterators, with their buffers

	tails          *iter  // has the conversation that was used last; nil until it is needed
	bounds         []byte // the memory of its bounds
	membersChanged bool   // see Overlay
	// pageRoom has the result of Page, or the value that KeepPage has offered for pageName.
	pageName, pageRoom []byte
}

// NewView returns a view, which must be closed after its iterators.
func (c *Cache) NewView(o Options) *View {
	v := c.views.Get().(*View)
	v.cache, v.o, v.stamp = c, o, o.Stamp.append(v.stamp[:0])
	return v
}

// Err returns the error with which the view has failed to open the store. Its iterators have then found nothing from
// that moment on, so the caller must discard what it has concluded.
func (v *View) Err() error { return v.err }

// Close implements storage.View.
func (v *View) Close() (err error) {
	if v.tails != nil {
		err = v.tails.Close()
	}
	if v.store != nil {
		err = errors.Join(err, v.store.Close())
	}
	c := v.cache
	if len(v.pageName) > 0 && err == nil && v.err == nil {
		v.add(&c.classes[mvcc.CachePages], v.pageName, v.pageRoom)
	}
	if v.hits > 0 {
		c.classes[v.o.Class].hits.Add(v.hits)
	}
	if v.misses > 0 {
		c.classes[v.o.Class].misses.Add(v.misses)
	}
	*v = View{stamp: v.stamp, used: v.used[:0], idle: v.idle, bounds: v.bounds, pageName: v.pageName[:0], pageRoom: v.pageRoom}
	c.views.Put(v)
	return err
}

// openStore opens the view of the store, unless it has done so before.
func (v *View) openStore() error {
	if v.store != nil || v.err != nil {
		return v.err
	}
	if v.store, v.err = v.o.Open(); v.err != nil {
		return v.err
	}
	for _, s := range v.used {
		if !s.unchangedSince(v.o.Since) {
			v.err = ErrChanged
		}
	}
	return v.err
}

// Get implements storage.Reader. It always reads the store.
func (v *View) Get(key []byte) ([]byte, error) {
	if err := v.openStore(); err != nil {
		return nil, err
	}
	return v.store.Get(key)
}

// NewIter implements storage.Reader.
func (v *View) NewIter(o storage.IterOptions) (storage.Iter, error) {
	if o.MaxTS != 0 { // it may skip versions, so it could not fill a cell
		if err := v.openStore(); err != nil {
			return nil, err
		}
		return v.store.NewIter(o)
	}
	return v.newIter(o), nil
}

func (v *View) newIter(o storage.IterOptions) *iter {
	n := len(v.idle)
	if n == 0 {
		return &iter{view: v, bounds: o}
	}
	it := v.idle[n-1]
	v.idle, it.bounds = v.idle[:n-1], o
	return it
}

// stripesOf returns the two stripes that cover a cell.
func (v *View) stripesOf(name []byte) (narrow, wide *stripe) {
	return v.cache.stripeOf(name), v.cache.wideStripeOf(v.o.Stamp.Range, keys.TenantOf(name))
}

// find returns the cached cell with a name, if the view may use it. The cell aliases the buffer.
func (v *View) find(in *class, name []byte, buffer *[]byte) (found cell, ok bool) {
	*buffer, _ = in.cells.Get((*buffer)[:0], name)
	if found, ok = parseCell(*buffer, v.stamp); !ok {
		return cell{}, false
	}
	narrow, wide := v.stripesOf(name)
	for _, s := range [...]*stripe{narrow, wide} { // after the copy, so the copy has no later change
		if !s.holds(v.o.Since, found.readAt) {
			return cell{}, false
		}
	}
	if v.store == nil && !v.o.Latched {
		v.used = append(v.used, narrow, wide)
	}
	return found, true
}

// add caches the value of a cell that was read from the store, unless the cell may have changed since. A change that
// begins after the check finds the cell when it ends.
func (v *View) add(to *class, name, value []byte) {
	narrow, wide := v.stripesOf(name)
	to.cells.Update(name, func(old []byte) []byte {
		if narrow.unchangedSince(v.o.Since) && wide.unchangedSince(v.o.Since) {
			return value
		}
		return old
	})
	if v.o.Class == mvcc.CacheStreams {
		v.cache.owners.add(owner{v.o.Stamp, keys.TenantOf(name)})
	}
}
