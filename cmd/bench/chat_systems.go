package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/cmd/bench/age"
	"github.com/vipkv/vipkv/cmd/bench/chat"
	"github.com/vipkv/vipkv/cmd/bench/delay"
)

// The names of systems in the report.
const (
	chatSubject           = "VIPKV"                   // with conversations
	chatBase              = "VIPKV base"              // the same, with the binary of -vipkv-base
	newData               = ", new data"              // follows the name of a VIPKV whose data has as few subkeys as new data
	chatFewRanges         = "VIPKV, 3 ranges"         // with conversations, in fewRanges ranges
	chatPostgresLive      = "PostgreSQL, interleaved" // with its history in the order of time
	chatPostgresClustered = "PostgreSQL, clustered"   // with its history conversation by conversation
)

const fewRanges = 3

func isVIPKV(system string) bool { return strings.HasPrefix(system, chatSubject) }

// chatSystem is a system on which the chat workload can run.
type chatSystem struct {
	flag, title string // its names in -systems, and in the report
	// keptAs names the directory of its data below -keep.
	keptAs    string
	ranges    int           // of VIPKV, before the load
	subkeyAge time.Duration // see age.Config; 0: the data stays as it was loaded
	// find returns the path of the server's program, or an error that says how to install it.
	find func() (string, error)
	// start starts the servers in s.dir, and creates the schema unless s.isLoaded. It sets the fields of s as far as it gets.
	start func(ctx context.Context, s *chatServers) error
}

// chatServers is a running system.
type chatServers struct {
	chatSystem
	manifest
	binary, dir string
	data        *chat.Data
	cacheBytes  int64
	isLoaded    bool        // dir holds the history
	pools       map[int]int // the best size of PostgreSQL's pool for the mix, by the number of callers
	run         *chat.Run
	result      *chatResult
	slow        *delay.Machine // nil without -delays

	// These fields are set by start, and are nil while the servers are stopped.
	*cluster
	store       chat.Store
	vipkv       *proc.Cluster // nil for the other systems
	stopCleanly func() error
}

func (o *options) chatSystems() []chatSystem {
	built := func(name, path string) func() (string, error) {
		return func() (string, error) { return findBuilt(name, path) }
	}
	vipkv, postgres := built("vipkv", o.vipkvBinary), func() (string, error) { return findPostgres(o.postgresDir) }
	base := built("vipkv-base", o.chat.baseBinary)
	return []chatSystem{
		{"vipkv", chatSubject, "vipkv", o.chat.ranges, o.chat.subkeyAge, vipkv, startChatVIPKV},
		{"vipkv-new", chatSubject + newData, "vipkv", o.chat.ranges, age.Year, vipkv, startChatVIPKV},
		{"vipkv-base", chatBase, "vipkv-base", o.chat.ranges, o.chat.subkeyAge, base, startChatVIPKV},
		{"vipkv-base-new", chatBase + newData, "vipkv-base", o.chat.ranges, age.Year, base, startChatVIPKV},
		{"vipkv-3", chatFewRanges, "vipkv-3", fewRanges, o.chat.subkeyAge, vipkv, startChatVIPKV},
		{"postgres", chatPostgresClustered, "postgres", 0, 0, postgres, startChatPostgres},
		{"postgres-live", chatPostgresLive, "postgres-live", 0, 0, postgres, startChatPostgres},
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

// startChatVIPKV starts the nodes. Unless s.isLoaded, it creates the tenants and the ranges.
func startChatVIPKV(ctx context.Context, s *chatServers) error {
	s.Note = "TLS, credentials and encryption"
	c, nodes, err := startVIPKV(ctx, proc.Options{Binary: s.binary, Dir: s.dir, Nodes: 3, Set: []string{fmt.Sprint("cache-bytes=", s.cacheBytes)}})
	if err != nil {
		return err
	}
	s.cluster, s.vipkv, s.stopCleanly = c, nodes, func() error { return nodes.Stop(1, 2, 3) }
	credential, err := nodes.AdminCredential()
	if err != nil {
		return err
	}
	store, err := chat.OpenVIPKV(ctx, s.data, s.clients, credential, s.Tenants)
	if err != nil {
		return err
	}
	if s.store, s.Tenants = store, store.Tenants(); s.isLoaded {
		return nil
	}
	if err := store.Split(ctx, s.ranges); err != nil {
		return fmt.Errorf("split: %w", err)
	}
	return nodes.WaitHealthy(ctx, nodes.Len())
}

func startChatPostgres(ctx context.Context, s *chatServers) (err error) {
	servers := &postgresServers{bin: s.binary, dir: s.dir}
	if s.cluster, err = servers.start(ctx, s.cacheBytes, s.isLoaded); err != nil {
		return err
	}
	store, err := chat.OpenPostgres(ctx, s.data, postgresURL(s.clients[0]))
	if err != nil {
		return err
	}
	s.store, s.stopCleanly, s.Note = store, servers.shutDown, "no TLS, credentials, encryption or failover"
	if s.isLoaded {
		return nil
	}
	return store.Create(ctx, s.title == chatPostgresLive)
}

// shutDown stops the servers cleanly, so that their next start needs no recovery.
func (s *chatServers) shutDown() error {
	s.store.Close()
	s.store = nil
	return errors.Join(s.stopCleanly(), s.stop())
}

// restart shuts all servers down, and returns when they serve again, to new clients.
func (s *chatServers) restart(ctx context.Context) error {
	if err := s.shutDown(); err != nil {
		return err
	}
	if err := s.start(ctx, s); err != nil {
		return err
	}
	s.run.Use(s.store)
	return nil
}

// stop closes what start has opened, and kills the servers. It is idempotent.
func (s *chatServers) stop() (err error) {
	if s.store != nil {
		s.store.Close()
	}
	if s.cluster != nil && s.close != nil {
		err = s.close()
	}
	s.cluster, s.store, s.vipkv, s.stopCleanly = nil, nil, nil, nil
	return err
}
