package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/workload/corpus"
	"github.com/vipkv/vipkv/cmd/bench/chat"
)

// bulkHistory is the mean number of messages in a conversation of -bulk.
const bulkHistory = 100

// bulkOptions are the flags of the measurement of imports, backups and restores.
type bulkOptions struct {
	messages int
	cores    float64
}

func (o *bulkOptions) define(f *flag.FlagSet) {
	f.IntVar(&o.messages, "bulk", 0, "measure the import, backup and restore of `N` messages beside PostgreSQL; takes -messages and -vipkv-base")
	f.Float64Var(&o.cores, "node-cores", 0.25, "with -bulk: also measure three and six nodes with this share of a core each, as root; 0: do not")
}

// check checks the flags of a run with -bulk. given lists those on the command line.
func (o bulkOptions) check(given []string) error {
	for _, name := range given {
		if !slices.Contains([]string{"bulk", "node-cores", "messages", "vipkv", "vipkv-base", "postgres", "dir", "json"}, name) {
			return fmt.Errorf("-%s cannot be combined with -bulk", name)
		}
	}
	if o.messages < bulkHistory || o.cores != 0 && o.cores < 0.05 {
		return fmt.Errorf("-bulk must be at least %d, and -node-cores 0 or at least 0.05", bulkHistory)
	}
	return o.size().Validate()
}

func (o bulkOptions) size() chat.Size {
	return chat.Size{Tenants: 1, Conversations: o.messages / bulkHistory, History: bulkHistory}
}

// bulkRow is one operation on one system. Its processor time includes the client. That time and the written bytes include the
// work that the servers do afterwards, such as compactions.
type bulkRow struct {
	System       string  `json:"system"`
	Operation    string  `json:"operation"`
	Seconds      float64 `json:"seconds"`
	CPUSeconds   float64 `json:"cpu_seconds"`
	WrittenBytes int64   `json:"written_bytes"`
}

// bulkBench is one run with -bulk.
type bulkBench struct {
	options
	data  *chat.Data
	input string // the file for `vipkv import`
	rows  []bulkRow
}

func (o options) measureBulk(ctx context.Context, dir string) error {
	texts, err := corpus.Load(o.chat.messages)
	if err != nil {
		return err
	}
	if o.bulk.cores > 0 {
		if err := limits.Probe(); err != nil {
			return fmt.Errorf("capped nodes need root and version 1 of control groups; -node-cores=0 leaves them out: %w", err)
		}
	}
	o.dir = dir
	b := &bulkBench{options: o, data: chat.NewData(o.bulk.size(), texts), input: filepath.Join(dir, "messages.jsonl")}
	f, err := os.Create(b.input)
	if err != nil {
		return err
	}
	if err := errors.Join(b.data.WriteForImport(f, tenant), f.Close()); err != nil {
		return err
	}
	fmt.Printf("%d messages in %d conversations\n\n", b.data.Messages, len(b.data.Conversations))
	fmt.Println("| system | operation | seconds | CPU seconds | MB written |\n|---|---|---|---|---|")
	if err = b.postgres(ctx); err == nil {
		err = b.build(ctx, chatSubject, o.vipkvBinary)
	}
	if err == nil && o.chat.baseBinary != "" {
		err = b.build(ctx, chatBase, o.chat.baseBinary)
	}
	if err != nil || o.json == "" {
		return err
	}
	return writeJSON(o.json, b.rows)
}

// measure prints the row of one operation.
func (b *bulkBench) measure(ctx context.Context, c *cluster, operation string, work func() error) error {
	m := meter{servers: c.pids, forks: c.forks}
	written, before, commands, began := syncedDeviceBytes(b.dir), m.read(), endedChildrenTime(os.Getpid()), time.Now()
	if err := work(); err != nil {
		return fmt.Errorf("%s, %s: %w", c.name, operation, err)
	}
	took := time.Since(began)
	if err := settle(ctx, m, time.Minute); err != nil {
		return err
	}
	used := m.read().since(before)
	cpu := used.servers + used.client + endedChildrenTime(os.Getpid()) - commands
	r := bulkRow{c.name, operation, took.Seconds(), cpu.Seconds(), syncedDeviceBytes(b.dir) - written}
	fmt.Printf("| %s | %s | %.1f | %.1f | %d |\n", r.System, r.Operation, r.Seconds, r.CPUSeconds, r.WrittenBytes/1e6)
	b.rows = append(b.rows, r)
	return nil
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
		err = b.measure(ctx, c, "COPY, VACUUM and a checkpoint", func() error {
			return errors.Join(store.Load(ctx, b.data.Tenants[0], func(int) {}), store.Loaded(ctx))
		})
	}
	if err == nil {
		err = b.measure(ctx, c, "pg_dump", func() error { return s.run(ctx, "pg_dump", "--format=custom", "--file", dump, url) })
	}
	if err != nil {
		return err
	}
	return b.measure(ctx, c, "pg_restore", func() error { return s.run(ctx, "pg_restore", "--clean", "--jobs=4", "--dbname", url, dump) })
}

// bulkStep is a command of vipkv. If it makes a copy of the tenant, that is compared with the original.
type bulkStep struct {
	operation, makes string
	args             []string
}

// build measures one binary of VIPKV. The capped clusters restore the backup of the first one.
func (b *bulkBench) build(ctx context.Context, name, binary string) error {
	dir, err := os.MkdirTemp(b.dir, "vipkv")
	if err != nil {
		return err
	}
	in := func(file string) string { return filepath.Join(dir, file) }
	restore := bulkStep{"restore", "restored", []string{"restore", "--from", "dir:" + in("backup"), "--tenant", tenant, "--as", "restored"}}
	backUp := func(to string) bulkStep {
		return bulkStep{"full backup", "", []string{"backup", "run", "--to", "dir:" + in(to), "--rate", "0"}}
	}
	o, digest := proc.Options{Binary: binary, Dir: in("first"), Nodes: 3}, ""
	o.Keyfile, err = b.onCluster(ctx, name, o, &digest,
		bulkStep{"import", tenant, []string{"import", "--file", b.input, "--credentials", in("credentials.json"), "--members"}},
		backUp("backup"), restore,
		bulkStep{"clone", "cloned", []string{"tenant", "clone", tenant, "--as", "cloned"}})
	for o.Nodes = 3; o.Nodes <= 6 && err == nil && b.bulk.cores > 0; o.Nodes += 3 {
		var groups []*limits.Group
		o.Dir = in(fmt.Sprint("capped-", o.Nodes))
		o.Site = func(n int) (proc.Site, error) {
			g, err := limits.New(fmt.Sprint("node", n))
			if err != nil {
				return proc.Site{}, err
			}
			groups = append(groups, g)
			return proc.Site{Data: filepath.Join(o.Dir, fmt.Sprint("node", n)), Enter: g.Enter}, g.LimitCPU(b.bulk.cores)
		}
		_, err = b.onCluster(ctx, fmt.Sprintf("%s, %d capped nodes", name, o.Nodes), o, &digest, restore, backUp(fmt.Sprint("backup-", o.Nodes)))
		for _, g := range groups {
			err = errors.Join(err, g.Close())
		}
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// onCluster measures some steps on a new cluster, and returns its keyfile. The first tenant that is made sets the digest.
func (b *bulkBench) onCluster(ctx context.Context, name string, o proc.Options, digest *string, steps ...bulkStep) (keyfile string, err error) {
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		return "", err
	}
	nodes, err := proc.New(ctx, o)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, nodes.Close()) }()
	var out bytes.Buffer
	run := func(args ...string) error {
		var errs bytes.Buffer
		out.Reset()
		cmd := exec.CommandContext(ctx, o.Binary, append(args, "--endpoints", strings.Join(nodes.Endpoints(), ","), "--credential=@"+nodes.AdminFile)...)
		cmd.Stdout, cmd.Stderr, cmd.Env = &out, &errs, []string{"HOME=" + o.Dir} // without the user's contexts
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("vipkv %s: %w: %s", args[0], err, &errs)
		}
		return nil
	}
	c := clusterOf(nodes)
	c.name = name
	for _, s := range steps {
		if err := b.measure(ctx, c, s.operation, func() error { return run(s.args...) }); err != nil {
			return "", err
		} else if s.makes == "" {
			continue
		}
		if err := run("tenant", "digest", s.makes); err != nil {
			return "", err
		}
		if got, _, _ := strings.Cut(out.String(), " "); *digest == "" {
			*digest = got
		} else if got != *digest {
			return "", fmt.Errorf("%s: the %s differs from the imported tenant: %s", name, s.operation, &out)
		}
	}
	return nodes.Keyfile(), nil
}
