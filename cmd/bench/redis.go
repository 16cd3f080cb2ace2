package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

const redisWaitMillis = 2000 // the timeout of Redis's command WAIT, which waits for replicas

// startRedis starts a primary and two replicas in dir. Each syncs its log after every write.
func startRedis(ctx context.Context, dir string) (*cluster, error) {
	binary, err := exec.LookPath("redis-server")
	if err != nil {
		return nil, fmt.Errorf("%w; install the package redis-server of Debian or conda-forge", err)
	}
	addrs, err := proc.FreeAddresses(3)
	if err != nil {
		return nil, err
	}
	c := &cluster{
		name: "Redis", clients: addrs,
		caveat: "Redis runs without TLS, credentials and failover. Writes may be unsynced on replicas.",
	}
	// A connection carries one call at a time, so the pool needs a connection for each caller.
	dial := func() *redis {
		return &redis{goredis.NewClient(&goredis.Options{Addr: addrs[0], PoolSize: openCallers})}
	}
	c.open = func(context.Context) (store, error) { return dial(), nil }
	host, primaryPort, _ := strings.Cut(addrs[0], ":")
	err = c.startNodes(binary, dir, func(i int, data string) []string {
		_, port, _ := strings.Cut(addrs[i], ":")
		args := []string{
			"--bind", host, "--port", port, "--dir", data, "--save", "",
			"--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0",
		}
		if i > 0 {
			args = append(args, "--replicaof", host, primaryPort)
		}
		return args
	})
	if err != nil {
		return c, err
	}
	s := dial()
	defer s.Close()
	return c, observe.WaitFor(ctx, startTimeout, "two replicas are online", func() (string, error) {
		if info := s.Info(ctx, "replication"); strings.Count(info.Val(), "state=online") < 2 {
			return info.String(), nil
		}
		return "", nil
	})
}

// redis is a client of the primary.
type redis struct{ *goredis.Client }

// Put sends SET and WAIT together, and returns when one replica has received the write.
func (s *redis) Put(ctx context.Context, key string, value []byte) error {
	p := s.Pipeline()
	p.Set(ctx, key, value, 0)
	wait := p.Do(ctx, "WAIT", 1, redisWaitMillis)
	if _, err := p.Exec(ctx); err != nil {
		return err
	}
	replicas, err := wait.Int()
	if err == nil && replicas == 0 {
		return errors.New("no replica has acknowledged the write")
	}
	return err
}

func (s *redis) Get(ctx context.Context, key string) ([]byte, error) {
	value, err := s.Client.Get(ctx, key).Bytes()
	if errors.Is(err, goredis.Nil) {
		return nil, nil
	}
	return value, err
}
