package archive

import (
	"context"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// memoryStore is a store for the tests that store too many objects to sync each. Its clock advances with each Put.
type memoryStore struct {
	mu      sync.Mutex
	objects map[string]memoryObject
	puts    int64
}

type memoryObject struct {
	store.Object
	data []byte
}

func newMemoryStore() *memoryStore { return &memoryStore{objects: map[string]memoryObject{}} }

func (s *memoryStore) clone() *memoryStore {
	return &memoryStore{objects: maps.Clone(s.objects), puts: s.puts}
}

func (s *memoryStore) String() string { return "memory" }
func (s *memoryStore) Server() string { return "" }

func (s *memoryStore) Put(_ context.Context, name string, data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.puts++
	s.objects[name] = memoryObject{store.Object{Name: name, Size: int64(len(data)), Modified: time.UnixMilli(s.puts)}, slices.Clone(data)}
	return nil
}

func (s *memoryStore) Get(_ context.Context, name string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o, ok := s.objects[name]; ok {
		return o.data, nil
	}
	return nil, store.ErrMissing
}

func (s *memoryStore) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := s.Get(ctx, name)
	if err != nil {
		return nil, err
	} else if offset+length > int64(len(data)) {
		return nil, store.ErrShort
	}
	return data[offset : offset+length], nil
}

func (s *memoryStore) Has(ctx context.Context, name string) (bool, error) {
	_, err := s.Get(ctx, name)
	return err == nil, nil
}

func (s *memoryStore) List(_ context.Context, prefix string, enter func(string) bool) iter.Seq2[store.Object, error] {
	return s.list(prefix, "", enter)
}

func (s *memoryStore) ListFrom(_ context.Context, folder, start string, enter func(string) bool) iter.Seq2[store.Object, error] {
	return s.list(folder, folder+start, enter)
}

func (s *memoryStore) list(prefix, after string, enter func(string) bool) iter.Seq2[store.Object, error] {
	s.mu.Lock()
	defer s.mu.Unlock()
	folder, _ := path.Split(prefix)
	var found []store.Object
	for name, o := range s.objects {
		sub, _, below := strings.Cut(strings.TrimPrefix(name, folder), "/")
		if strings.HasPrefix(name, prefix) && name > after && (!below || enter != nil && enter(sub)) {
			found = append(found, o.Object)
		}
	}
	return func(yield func(store.Object, error) bool) {
		for _, o := range found {
			if !yield(o, nil) {
				return
			}
		}
	}
}

func (s *memoryStore) Delete(_ context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, name)
	return nil
}

func (s *memoryStore) Purge(_ context.Context, prefix string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.objects, func(name string, _ memoryObject) bool { return strings.HasPrefix(name, prefix) })
	return nil
}

// names returns those of the objects with a prefix, in order.
func (s *memoryStore) names(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.objects)), func(name string) bool { return !strings.HasPrefix(name, prefix) })
}
