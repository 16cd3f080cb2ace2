package archive

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// foreignIndex is a directory in which another user has made the segments, and perhaps their folder.
type foreignIndex struct {
	store.Store
	folder bool
}

func (s foreignIndex) Get(ctx context.Context, name string) ([]byte, error) {
	if strings.HasPrefix(name, indexFolder) {
		return nil, fs.ErrPermission
	}
	return s.Store.Get(ctx, name)
}

func (s foreignIndex) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[store.Object, error] {
	if s.folder && strings.HasPrefix(prefix, indexFolder) {
		return func(yield func(store.Object, error) bool) { yield(store.Object{}, fs.ErrPermission) }
	}
	return s.Store.List(ctx, prefix, enter)
}

func TestIndexOfAnotherUserStopsNoCommand(t *testing.T) {
	ctx, g := t.Context(), newGenerator(t, 1, 100, time.Minute)
	for g.commit(New(g.store)); g.runs < 40; {
		g.run(New(g.store))
	}
	for _, folder := range []bool{false, true} {
		s, p := foreignIndex{g.store, folder}, g.last[0]
		tips, err := New(s).Tips(ctx, "cluster", map[uint64]proto.Timestamp{p.Domain: 0}, nil)
		if err != nil || tips[p.Domain].Incrementals != 39 {
			t.Errorf("the tips are %v: %v", tips, err)
		}
		c, err := New(s).CatalogFor(ctx, "", p.Name, 0)
		must(t, err)
		_, _, err = c.Find(ctx, p.Name, 0)
		must(t, err)
		_, err = New(s).Prune(ctx, PruneOptions{Now: time.UnixMilli(p.To.Physical())})
		must(t, err)
		if err := New(s).UpdateIndex(ctx, 0); folder && !errors.Is(err, fs.ErrPermission) {
			t.Errorf("the job's warning is %v", err)
		}
	}
}
