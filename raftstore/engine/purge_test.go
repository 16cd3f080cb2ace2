package engine

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

func TestPurgeRemovesDeletedValuesFromFiles(t *testing.T) {
	for _, mode := range []string{"log", "table", "snapshot"} {
		for _, lastLevel := range []bool{false, true} {
			for _, restart := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s,lastLevel=%t,restart=%t", mode, lastLevel, restart), func(t *testing.T) {
					testPurge(t, mode, lastLevel, restart)
				})
			}
		}
	}
}

// testPurge puts tenants 1 and 3 into one table, adds tenant 2 as mode says, and purges tenant 1.
func testPurge(t *testing.T, mode string, lastLevel, restart bool) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key := func(id proto.TenantID) []byte { return keys.Data(keys.Plain(id, []byte("k"))) }
	span := func(id proto.TenantID) (s Span) {
		s.Start, s.End = keys.DataSpan(keys.TenantSpan(id))
		return s
	}
	ctx, dir, table := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "table")
	open := func() *pebbleEngine { return must(OpenPebble(dir, Options{})).(*pebbleEngine) }
	secret := make([]byte, 4096)
	must(rand.Read(secret))
	inFiles := func() bool {
		return slices.ContainsFunc(must(filepath.Glob(filepath.Join(dir, "*.sst"))), func(path string) bool {
			return bytes.Contains(must(os.ReadFile(path)), secret[100:140])
		})
	}
	e := open()
	defer func() { check(e.Close()) }()

	var outer, inner, deletion storage.Batch
	outer.Set(key(1), secret)
	outer.Set(key(3), []byte("three"))
	check(errors.Join(e.Commit(&outer, true), e.db.Flush()))
	if lastLevel {
		must(e.Compact(ctx, span(1), false))
	}
	if !inFiles() {
		t.Fatal("the search misses a live value")
	}
	f := must(os.Create(table))
	w := NewTableWriter(f)
	check(w.Set(key(2), []byte("two")))
	must(w.Finish())
	check(f.Close())
	switch mode {
	case "table":
		check(e.AddTable(ctx, table))
	case "snapshot":
		check(e.IngestAndExcise(ctx, Ingest{Excise: span(2), Tables: []string{table}}))
	default:
		inner.Set(key(2), []byte("two"))
		check(e.Commit(&inner, true))
	}
	ingests := e.Metrics().Ingests
	if check(e.Purge(ctx, span(9))); e.Metrics().Ingests != ingests {
		t.Error("a file without keys of the span was rewritten")
	}
	deletion.DeleteRange(span(1).Start, span(1).End)
	check(e.Commit(&deletion, true))
	if restart {
		must(e.Compact(ctx, span(1), false)) // now no live table points to the value
		check(e.Close())
		e = open()
	}
	check(e.Purge(ctx, span(1)))
	if inFiles() {
		t.Error("the deleted value is still in a table")
	}
	check(e.Close())
	e = open()
	if _, err := e.Get(key(1)); !errors.Is(err, storage.ErrNotFound) {
		t.Errorf("read of the deleted key: %v", err)
	}
	if two, three := must(e.Get(key(2))), must(e.Get(key(3))); string(two) != "two" || string(three) != "three" {
		t.Errorf("the other tenants have %q and %q", two, three)
	}
}

func TestPurgeLeavesNoCopyInAnyFile(t *testing.T) {
	dir, secret := t.TempDir(), []byte(rand.Text())
	e := must(OpenPebble(dir, Options{})).(*pebbleEngine)
	defer func() { must(0, e.Close()) }()
	holders := func() (names []string) {
		for _, entry := range must(os.ReadDir(dir)) {
			if content, _ := os.ReadFile(filepath.Join(dir, entry.Name())); bytes.Contains(content, secret) {
				names = append(names, entry.Name())
			}
		}
		return names
	}
	for i := range 3 { // each log gets a copy, behind bytes that a short reuse does not overwrite
		var b storage.Batch
		padding := make([]byte, 20<<10)
		must(rand.Read(padding))
		b.Set(keys.Data(keys.Plain(1, []byte{byte(i)})), append(padding, secret...))
		must(0, errors.Join(e.Commit(&b, true), e.db.Flush()))
	}
	var span Span
	var deletion storage.Batch
	span.Start, span.End = keys.DataSpan(keys.TenantSpan(1))
	reader := must(e.db.NewIter(nil)) // keeps the tables
	deletion.DeleteRange(span.Start, span.End)
	must(0, e.Commit(&deletion, true))
	if before := holders(); !slices.ContainsFunc(before, func(name string) bool { return filepath.Ext(name) == ".log" }) {
		t.Fatalf("the search finds no log, only %v", before)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := e.Purge(ctx, span); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while a reader keeps %v: %v", holders(), err)
	}
	must(0, errors.Join(reader.Close(), e.Purge(t.Context(), span)))
	if after := holders(); len(after) > 0 {
		t.Errorf("the value is still in %v", after)
	}
}
