package archive

import (
	"context"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// writeOnceStore lets no object be replaced.
type writeOnceStore struct{ store.Store }

func (s writeOnceStore) Put(ctx context.Context, name string, data []byte) error {
	if exists, _ := s.Has(ctx, name); exists {
		return store.ErrRefused
	}
	return s.Store.Put(ctx, name, data)
}

func TestIndexGoesOnPastALockedDamagedSegment(t *testing.T) {
	g, objects := newGenerator(t, 1, 100, time.Minute), newMemoryStore()
	g.store = objects
	for g.commit(New(objects)); g.runs < 20; {
		g.run(New(objects))
	}
	damaged := objects.names(indexFolder)
	for _, name := range damaged {
		must(t, objects.Put(t.Context(), name, []byte("damaged")))
	}
	for range 5 {
		g.run(New(writeOnceStore{objects}))
	}
	if added := len(objects.names(indexFolder)) - len(damaged); added < 5 {
		t.Errorf("five runs have added %d segments", added)
	}
}
