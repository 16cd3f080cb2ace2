package main

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/cmd/bench/chat"
)

// The names of VIPKV and its variants in the report.
const (
	chatSubject   = "VIPKV"           // with conversations
	chatFewRanges = "VIPKV, 3 ranges" // with conversations, in fewRanges ranges
	chatKeys      = "VIPKV keys"      // with cursors in plain keys
)

const fewRanges = 3

// chatSystem is a system on which the chat workload can run.
type chatSystem struct {
	flag, name string // its names in -systems, and in the report
	// find returns the path of the server's program, or an error that says how to install it.
	find func() (string, error)
	// start starts the servers in dir and creates the schema. It sets the fields of s as far as it gets.
	start func(ctx context.Context, s *chatServers, binary, dir string) error
}

// chatServers is a running system.
type chatServers struct {
	*cluster
	data       *chat.Data
	cacheBytes int64
	store      chat.Store
	vipkv      *proc.Cluster // nil for the other systems
	note       string        // about the configuration, for the report
}

func (o *options) chatSystems() []chatSystem {
	built := func(name, path string) func() (string, error) {
		return func() (string, error) { return findBuilt(name, path) }
	}
	return []chatSystem{
		{"vipkv", chatSubject, built("vipkv", o.vipkvBinary), o.startChatVIPKV},
		{"vipkv-3", chatFewRanges, built("vipkv", o.vipkvBinary), startChatVIPKVFewRanges},
		{"vipkv-keys", chatKeys, built("vipkv", o.vipkvBinary), o.startChatVIPKVKeys},
		{"etcd", "etcd", built("etcd", o.etcdBinary), startChatEtcd},
		{"nats", "NATS", built("nats", o.natsBinary), o.startChatNATS},
		{"postgres", "PostgreSQL", func() (string, error) { return findPostgres(o.postgresDir) }, startChatPostgres},
	}
}

// findBuilt looks for a program that the Makefile builds. name is its flag.
func findBuilt(name, path string) (string, error) {
	found, err := exec.LookPath(path)
	if err != nil {
		return "", fmt.Errorf("%s is not installed (no %s): run `make build build-bench`, or give its path with -%s", name, path, name)
	}
	return found, nil
}

func (o *options) startChatVIPKV(ctx context.Context, s *chatServers, binary, dir string) error {
	s.note = "TLS, credentials and encryption"
	_, _, err := openChatVIPKV(ctx, s, binary, dir, o.chat.ranges)
	return err
}

func startChatVIPKVFewRanges(ctx context.Context, s *chatServers, binary, dir string) error {
	if _, _, err := openChatVIPKV(ctx, s, binary, dir, fewRanges); err != nil {
		return err
	}
	s.name = chatFewRanges
	return nil
}

func (o *options) startChatVIPKVKeys(ctx context.Context, s *chatServers, binary, dir string) error {
	store, twoRanges, err := openChatVIPKV(ctx, s, binary, dir, o.chat.ranges)
	if err != nil {
		return err
	}
	s.name, s.store = chatKeys, chat.VIPKVKeys{VIPKV: store}
	s.note = fmt.Sprintf("TLS, credentials and encryption; no check of members; at first, %.0f %% of the sends write to two ranges", 100*twoRanges)
	return nil
}

// openChatVIPKV starts the nodes, and sets s.store. For twoRanges, see chat.VIPKV.Split.
func openChatVIPKV(ctx context.Context, s *chatServers, binary, dir string, ranges int) (store *chat.VIPKV, twoRanges float64, err error) {
	s.cluster, s.vipkv, err = startVIPKV(ctx, binary, dir, 3, fmt.Sprint("cache-bytes=", s.cacheBytes))
	if err != nil {
		return nil, 0, err
	}
	credential, err := s.vipkv.AdminCredential()
	if err != nil {
		return nil, 0, err
	}
	if store, err = chat.OpenVIPKV(ctx, s.data, s.clients, credential); err != nil {
		return nil, 0, err
	}
	s.store = store
	if twoRanges, err = store.Split(ctx, ranges); err != nil {
		return nil, 0, fmt.Errorf("split: %w", err)
	}
	return store, twoRanges, s.vipkv.WaitHealthy(ctx, s.vipkv.Len())
}

func startChatEtcd(ctx context.Context, s *chatServers, binary, dir string) (err error) {
	if s.cluster, err = startPlainEtcd(ctx, binary, dir, "--auto-compaction-retention", "1m"); err != nil {
		return err
	}
	cl, err := dialPlainEtcd(ctx, s.clients)
	if err != nil {
		return err
	}
	s.store, s.note = chat.NewEtcd(s.data, cl.Client), "no TLS, credentials or encryption"
	return nil
}

func (o *options) startChatNATS(ctx context.Context, s *chatServers, binary, dir string) (err error) {
	if s.cluster, err = startNATS(ctx, binary, dir); err != nil {
		return err
	}
	store, err := chat.OpenNATS(ctx, s.data, s.clients, o.chat.natsStreams)
	if err != nil {
		return err
	}
	s.store = store
	s.note = fmt.Sprintf("no TLS, credentials or encryption; reads may be stale, and a send is not atomic; streams: %d",
		min(o.chat.natsStreams, len(s.data.Tenants)))
	return nil
}

func startChatPostgres(ctx context.Context, s *chatServers, bin, dir string) (err error) {
	if s.cluster, err = startPostgres(ctx, bin, dir, s.cacheBytes); err != nil {
		return err
	}
	store, err := chat.OpenPostgres(ctx, s.data, postgresURL(s.clients[0]))
	if err != nil {
		return err
	}
	s.store, s.note = store, "no TLS, credentials, encryption or failover"
	return nil
}

// stop closes what start has opened.
func (s *chatServers) stop() error {
	if s.store != nil {
		s.store.Close()
	}
	if s.cluster == nil || s.close == nil {
		return nil
	}
	return s.close()
}
