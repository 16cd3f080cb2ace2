package store

import (
	"bytes"
	"container/list"
	"context"
	"fmt"
	"iter"
	"sync"

	"golang.org/x/sync/singleflight"
)

// pageBytes is the unit in which a cache reads and keeps objects.
const pageBytes = 32 << 10

// cache is a Store that serves small reads of neighbouring bytes with one request.
type cache struct {
	Store
	bytesMax int
	fetches  singleflight.Group

	mu     sync.Mutex
	sizes  map[string]int64 // of the objects that List has shown
	pages  map[pageID]*list.Element
	recent list.List // of page, the most recently used first
	bytes  int
}

type pageID struct {
	name   string
	offset int64
}

type page struct {
	id   pageID
	data []byte
}

// WithCache returns a store that keeps up to bytesMax of the objects that it has listed and read. It suits one command
// that only reads: it does not notice a changed object, and concurrent reads of a page end with the first one's context.
func WithCache(s Store, bytesMax int) Store {
	return &cache{Store: s, bytesMax: bytesMax, sizes: map[string]int64{}, pages: map[pageID]*list.Element{}}
}

func (c *cache) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for o, err := range c.Store.List(ctx, prefix, enter) {
			if err == nil {
				c.mu.Lock()
				c.sizes[o.Name] = o.Size
				c.mu.Unlock()
			}
			if !yield(o, err) {
				return
			}
		}
	}
}

// size returns the size of an object, or 0 if it was not listed.
func (c *cache) size(name string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sizes[name]
}

func (c *cache) Get(ctx context.Context, name string) (data []byte, err error) {
	size := c.size(name)
	for p := c.lookUp(pageID{name, 0}); p != nil; p = c.lookUp(pageID{name, int64(len(data))}) {
		if data = append(data, p...); int64(len(data)) == size {
			return data, nil
		}
	}
	if data, err = c.Store.Get(ctx, name); err == nil && int64(len(data)) == size {
		for offset := int64(0); offset < size; offset += pageBytes {
			c.keep(pageID{name, offset}, data[offset:min(offset+pageBytes, size)])
		}
	}
	return data, err
}

func (c *cache) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	size, end := c.size(name), offset+length
	if length > pageBytes || end > size {
		return c.Store.GetRange(ctx, name, offset, length)
	}
	data := make([]byte, 0, length)
	for start := offset - offset%pageBytes; start < end; start += pageBytes {
		p, err := c.read(ctx, pageID{name, start}, min(pageBytes, size-start))
		if err != nil {
			return nil, err
		}
		data = append(data, p[max(offset-start, 0):min(end-start, pageBytes)]...)
	}
	return data, nil
}

// read returns a page, which the caller must not change.
func (c *cache) read(ctx context.Context, id pageID, length int64) ([]byte, error) {
	data, err, _ := c.fetches.Do(fmt.Sprint(id.offset, " ", id.name), func() (any, error) {
		if data := c.lookUp(id); int64(len(data)) == length {
			return data, nil
		}
		data, err := c.Store.GetRange(ctx, id.name, id.offset, length)
		if err == nil {
			c.keep(id, data)
		}
		return data, err
	})
	return data.([]byte), err
}

// lookUp returns a page, or nil if it is not kept.
func (c *cache) lookUp(id pageID) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.pages[id]
	if e == nil {
		return nil
	}
	c.recent.MoveToFront(e)
	return e.Value.(page).data
}

// keep adds a copy of a page, and evicts the least recently used ones.
func (c *cache) keep(id pageID, data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pages[id] != nil {
		return
	}
	c.pages[id] = c.recent.PushFront(page{id, bytes.Clone(data)})
	for c.bytes += len(data); c.bytes > c.bytesMax; {
		oldest := c.recent.Remove(c.recent.Back()).(page)
		c.bytes -= len(oldest.data)
		delete(c.pages, oldest.id)
	}
}
