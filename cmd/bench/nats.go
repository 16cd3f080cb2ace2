package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	natsgo "github.com/nats-io/nats.go"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

const natsBucket = "bench"

// startNATS starts three nodes of NATS JetStream in dir, and creates a key-value bucket with three replicas.
func startNATS(ctx context.Context, binary, dir string) (*cluster, error) {
	const install = "`make build-bench` builds a version that fits"
	addrs, err := proc.FreeAddresses(6)
	if err != nil {
		return nil, err
	}
	config := filepath.Join(dir, "nats.conf")
	err = os.WriteFile(config, []byte("jetstream { sync_interval: always }\n"), 0o600)
	if err != nil {
		return nil, err
	}
	// Test the configuration (-t). Versions before 2.10 cannot sync each write, and reject it.
	if out, err := exec.CommandContext(ctx, binary, "-t", "-c", config).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s; %s", err, strings.TrimSpace(string(out)), install)
	}
	c := &cluster{
		name: "NATS", clients: addrs[:3], peers: addrs[3:],
		caveat: "NATS runs without TLS and credentials. Its reads are not linearizable.",
	}
	c.open = func(context.Context) (store, error) { return dialNATS(c.clients) }
	err = c.startNodes(binary, dir, func(i int, data string) []string {
		host, port, _ := strings.Cut(c.clients[i], ":")
		return []string{
			"--config", config, "--name", fmt.Sprint("node", i+1), "--store_dir", data,
			"--addr", host, "--port", port, "--cluster_name", "bench",
			"--cluster", natsURLs(c.peers[i]), "--routes", natsURLs(c.peers...),
		}
	})
	if err != nil {
		return c, err
	}
	return c, observe.WaitFor(ctx, startTimeout, "create the bucket", func() (string, error) {
		s, err := dialNATS(c.clients)
		if err != nil {
			return err.Error(), nil
		}
		return "", s.Close()
	})
}

func natsURLs(addrs ...string) string { return "nats://" + strings.Join(addrs, ",nats://") }

// nats is a client of a bucket. Put ignores its context and uses the NATS library's default timeout.
type nats struct {
	conn    *natsgo.Conn
	streams natsgo.JetStreamContext
	bucket  natsgo.KeyValue
}

// dialNATS connects to one of addrs, and creates the bucket unless it exists.
func dialNATS(addrs []string) (store, error) {
	conn, err := natsgo.Connect(natsURLs(addrs...))
	if err != nil {
		return nil, err
	}
	s := &nats{conn: conn}
	if s.streams, err = conn.JetStream(); err == nil {
		config := natsgo.KeyValueConfig{Bucket: natsBucket, Replicas: 3, Storage: natsgo.FileStorage}
		s.bucket, err = s.streams.CreateKeyValue(&config)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return s, nil
}

func (s *nats) Put(_ context.Context, key string, value []byte) error {
	_, err := s.bucket.Put(key, value)
	return err
}

// Get asks the leader of the bucket's stream. The bucket's own Get may be answered by a replica that lags.
func (s *nats) Get(ctx context.Context, key string) ([]byte, error) {
	m, err := s.streams.GetLastMsg("KV_"+natsBucket, "$KV."+natsBucket+"."+key, natsgo.Context(ctx))
	if errors.Is(err, natsgo.ErrMsgNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return m.Data, nil
}

func (s *nats) Close() error {
	s.conn.Close()
	return nil
}
