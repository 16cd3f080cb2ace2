package start

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/bootclock"
	"github.com/vipkv/vipkv/kv/node/logqueue"
	"github.com/vipkv/vipkv/txn/fair"
)

// RunNode runs a node. It returns nil when ctx ends, or an error if the node fails.
func RunNode(ctx context.Context, c NodeConfig) error {
	// Make a panic end the process by SIGABRT, so that systemd restarts the node. Go's default, exit code 2, would look
	// like a usage error, after which the node is not restarted.
	debug.SetTraceback("crash")
	useHugePages(ctx)
	if err := forbidCoreDumps(); err != nil {
		return fmt.Errorf("turn off core dumps, which would hold keys and values: %w", err)
	}
	unix.Umask(0o077) // keep files private: they contain key names and stream names unencrypted
	token, err := cli.SecretArgument(c.JoinToken)
	if err != nil {
		return err
	}
	vaults, err := cli.ReadKeyServices(c.KeyServices)
	if err != nil {
		return err
	}
	cfg := node.Config{
		DataDir: c.Data, Keyfile: c.Keyfile, Vaults: vaults,
		Listen: c.Listen, ListenPeer: c.ListenPeer, ListenHTTP: c.ListenHTTP, ListenAPI: c.ListenAPI,
		Advertise: c.Advertise, AdvertisePeer: c.AdvertisePeer, AdvertiseHTTP: c.AdvertiseHTTP,
		Identity: c.Identity, Init: c.Init, Join: c.Join, JoinToken: token, Locality: c.Locality,
		Names: c.Names, Plaintext: c.Plaintext, OTLPEndpoint: c.OTLPEndpoint, OTLPGetenv: os.Getenv,
		AdminCredentialOut: c.AdminCredentialOut, Version: c.version, Logger: c.Logger,
		Tunables: node.DefaultTunables(), RunQueueDelay: fair.RunQueue(), LogLinesDropped: c.logLinesDropped,
	}
	cfg.OnStore = func() { // any earlier, the file would make a new directory look foreign
		if err := logqueue.KeepCrashes(filepath.Join(c.Data, "crash.log")); err != nil {
			c.Logger.Warn("the report of a crash will go only to standard error", "error", err)
		}
	}
	if cfg.CORSOrigins, err = ParseOrigins("--cors-origin", c.CORSOrigins); err != nil {
		return err
	}
	cfg.RequestedCPUs, err = requestedCPUs(os.Getenv(envCPURequest))
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		if err := cfg.Set(name, c.Set[name]); err != nil {
			return cli.Usagef("", "--set: %w", err)
		}
	}
	if err := injectFaults(&cfg); err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		gc := &heapPlan{headroom: heapHeadroom(cmp.Or(cfg.CacheBytes, node.DefaultCacheBytes())), memory: node.MemoryBytes(), stop: ctx.Done()}
		cfg.OnScheduler = gc.scheduler.Store
		tuneGC(gc)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(softMemoryLimit(node.MemoryBytes()))
	}
	addThreads()
	awaitClock(ctx, c, bootclock.JustBooted)
	return node.Run(ctx, cfg)
}
