package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/workload/corpus"
	"github.com/vipkv/vipkv/cmd/bench/chat"
)

const (
	// bulkHistory is the mean number of messages in a conversation of -bulk.
	bulkHistory = 100
	bulkRows    = "postgres,idle,existing,slack,capped-3,capped-6,distant,chat,large"
)

// bulkOptions are the flags of the measurement of imports, backups and restores.
type bulkOptions struct {
	messages, valuesMB, largeMB int
	cores                       float64
	rows                        string
}

func (o *bulkOptions) define(f *flag.FlagSet) {
	f.IntVar(&o.messages, "bulk", 0, "measure the import, backup and restore of `N` messages beside PostgreSQL; takes -messages and -vipkv-base")
	f.StringVar(&o.rows, "rows", bulkRows, "with -bulk: measure only these `rows`; capped-3, capped-6 and large need root")
	f.Float64Var(&o.cores, "node-cores", 0.25, "with -bulk: the share of a core that a capped node has")
	f.IntVar(&o.valuesMB, "values-mb", 300, "with -bulk: the `MB` that the row chat restores")
	f.IntVar(&o.largeMB, "large-mb", 5000, "with -bulk: the `MB` that the row large restores; it needs seven times as much disk")
}

func isBulkFlag(name string) bool {
	return slices.Contains([]string{"bulk", "rows", "node-cores", "values-mb", "large-mb"}, name)
}

// check checks the flags of a run with -bulk. given lists those on the command line.
func (o bulkOptions) check(given []string) error {
	for _, name := range given {
		if !isBulkFlag(name) && !slices.Contains([]string{"messages", "vipkv", "vipkv-base", "postgres", "dir", "json"}, name) {
			return fmt.Errorf("-%s cannot be combined with -bulk", name)
		}
	}
	for row := range strings.SplitSeq(o.rows, ",") {
		if !slices.Contains(strings.Split(bulkRows, ","), row) {
			return fmt.Errorf("-rows: %q is none of %s", row, bulkRows)
		}
	}
	if o.messages < bulkHistory || o.cores < 0.05 || min(o.valuesMB, o.largeMB) < 1 {
		return fmt.Errorf("-bulk must be at least %d, -node-cores 0.05, and -values-mb and -large-mb 1", bulkHistory)
	}
	return o.size().Validate()
}

// wants reports whether -rows has any of the rows.
func (o bulkOptions) wants(rows ...string) bool {
	return slices.ContainsFunc(strings.Split(o.rows, ","), func(row string) bool { return slices.Contains(rows, row) })
}

func (o bulkOptions) size() chat.Size {
	return chat.Size{Tenants: 1, Conversations: o.messages / bulkHistory, History: bulkHistory}
}

// bulkBench is one run with -bulk.
type bulkBench struct {
	options
	texts   [][]byte
	data    *chat.Data
	results bulkResults
}

func (o options) measureBulk(ctx context.Context, dir string) error {
	texts, err := corpus.Load(o.chat.messages)
	if err != nil {
		return err
	}
	if o.bulk.wants("capped-3", "capped-6", "large") {
		if err := limits.Probe(); err != nil {
			return fmt.Errorf("capped nodes need root and version 1 of control groups; -rows can leave them out: %w", err)
		}
	}
	o.dir = dir
	b := &bulkBench{options: o, texts: texts, data: chat.NewData(o.bulk.size(), texts)}
	if o.bulk.wants("postgres") {
		err = b.postgres(ctx)
	}
	if err == nil {
		err = bulkBuild{b, chatSubject, o.vipkvBinary}.measureRows(ctx)
	}
	if err == nil && o.chat.baseBinary != "" {
		err = bulkBuild{b, chatBase, o.chat.baseBinary}.measureRows(ctx)
	}
	if err != nil {
		return err
	}
	if fmt.Print("\n", b.text(), "\n", b.results.ratios()); o.json == "" {
		return nil
	}
	return writeJSON(o.json, bulkReport{measure.Report{Commit: measure.CommitOf(o.vipkvBinary), Text: b.text()}, b.results})
}

// measure adds the result of one operation.
func (b *bulkBench) measure(ctx context.Context, c *cluster, setting, operation string, work func() error) error {
	m := meter{servers: c.pids, forks: c.forks}
	written, before, commands, began := syncedDeviceBytes(b.dir), m.read(), endedChildrenTime(os.Getpid()), time.Now()
	if err := work(); err != nil {
		return fmt.Errorf("%s, %s, %s: %w", c.name, setting, operation, err)
	}
	took := time.Since(began)
	if err := settle(ctx, m, time.Minute); err != nil {
		return err
	}
	used := m.read().since(before)
	cpu := used.servers + used.client + endedChildrenTime(os.Getpid()) - commands
	b.add(bulkResult{bulkCase: bulkCase{c.name, setting, operation}, Seconds: took.Seconds(), CPUSeconds: cpu.Seconds(),
		WrittenMB: float64(syncedDeviceBytes(b.dir)-written) / 1e6})
	return nil
}

func (b *bulkBench) add(r bulkResult) {
	fmt.Printf("%s, %s, %s: %.1f s\n", r.System, r.Setting, r.Operation, r.Seconds)
	b.results = append(b.results, r)
}

func (b *bulkBench) postgres(ctx context.Context) (err error) {
	s := &postgresServers{dir: filepath.Join(b.dir, "postgres")}
	if s.bin, err = findPostgres(b.postgresDir); err != nil {
		return err
	}
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(s.dir)) }()
	c, err := s.start(ctx, 128<<20, false)
	if err != nil {
		return err
	}
	url, dump := postgresURL(c.clients[0]), filepath.Join(s.dir, "dump")
	store, err := chat.OpenPostgres(ctx, b.data, url)
	if err != nil {
		return err
	}
	defer store.Close()
	if err = store.Create(ctx, true); err == nil {
		err = b.measure(ctx, c, onIdle, opImport, func() error {
			return errors.Join(store.Load(ctx, b.data.Tenants[0], func(int) {}), store.Loaded(ctx))
		})
	}
	if err == nil {
		err = b.measure(ctx, c, onIdle, opBackup, func() error { return s.run(ctx, "pg_dump", "--format=custom", "--file", dump, url) })
	}
	if err != nil {
		return err
	}
	return b.measure(ctx, c, onIdle, opRestore, func() error { return s.run(ctx, "pg_restore", "--clean", "--jobs=4", "--dbname", url, dump) })
}
