package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const tenant = "bench"

// startVIPKV starts the nodes whose files are in o.Dir, or a new cluster if it has none.
func startVIPKV(ctx context.Context, o proc.Options) (*cluster, *proc.Cluster, error) {
	start := proc.New
	if _, err := os.Stat(filepath.Join(o.Dir, "node1")); err == nil {
		start = proc.Reopen
	}
	nodes, err := start(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	return clusterOf(nodes), nodes, nil
}

// startWithTenant starts n new nodes with one tenant in dir, which must exist. Apart from settings, as KEY=VALUE, they have
// their defaults.
func (b *bench) startWithTenant(ctx context.Context, dir string, n int, settings ...string) (_ *cluster, _ *proc.Cluster, err error) {
	o := proc.Options{Binary: b.vipkvBinary, Dir: dir, Nodes: n, Set: settings}
	c, nodes, err := startVIPKV(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	credential, err := nodes.NewTenant(ctx, tenant)
	if err != nil {
		return nil, nil, errors.Join(err, nodes.Close())
	}
	c.credential = credential
	open := func(ctx context.Context, o client.Options) (store, error) {
		o.Endpoints = c.clients
		cl, err := client.Open(ctx, o)
		return &vipkv{cl}, err
	}
	c.openAt = func(ctx context.Context, addr string) (store, error) {
		// Redirect every connection to addr. Giving addr as the only endpoint would not be enough, because the client learns
		// the other nodes' addresses from the cluster.
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
		return open(ctx, client.Options{Credential: credential, Dial: dial})
	}
	c.open = func(ctx context.Context) (store, error) {
		return open(ctx, client.Options{Credential: credential})
	}
	c.anonymous = func(ctx context.Context) (store, error) {
		// A client without a credential needs the cluster's certificate for TLS. Fetch it with another tenant's client.
		cl, err := nodes.Tenant(ctx, tenant+"-other")
		if err != nil {
			return nil, err
		}
		authority, err := cl.Authority(ctx)
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		roots.AddCert(authority)
		return open(ctx, client.Options{Roots: roots})
	}
	return c, nodes, nil
}

// clusterOf describes running nodes. The result cannot open clients.
func clusterOf(nodes *proc.Cluster) *cluster {
	c := &cluster{
		name: "VIPKV", clients: nodes.Endpoints(),
		syncMetric: "vipkv_raftstore_log_sync_seconds", refusalText: "Unauthenticated",
		close: nodes.Close,
	}
	for n := 1; n <= nodes.Len(); n++ {
		c.peers = append(c.peers, nodes.Peer(n))
		c.metrics = append(c.metrics, nodes.HTTP(n))
		c.data = append(c.data, nodes.DataDir(n))
		c.pids = append(c.pids, nodes.Process(n).PID())
	}
	return c
}

// vipkv is a client of VIPKV.
type vipkv struct{ *client.Client }

func (s *vipkv) Put(ctx context.Context, key string, value []byte) error {
	_, err := s.Client.Put(ctx, []byte(key), value, client.PutOptions{})
	return err
}

func (s *vipkv) PutAll(ctx context.Context, keys []string, values [][]byte) error {
	var t client.Transaction
	for i, key := range keys {
		t.Mutations = append(t.Mutations, client.Mutation{Key: []byte(key), Value: values[i]})
	}
	_, err := s.Commit(ctx, t)
	return err
}

func (s *vipkv) Get(ctx context.Context, key string) ([]byte, error) {
	item, err := s.Client.Get(ctx, []byte(key))
	if errors.Is(err, client.ErrNotFound) {
		return nil, nil
	}
	return item.Value, err
}

func (s *vipkv) Scan(ctx context.Context, start, end string) ([][]byte, error) {
	page, err := s.ScanPage(ctx, client.ScanOptions{Start: []byte(start), End: []byte(end)})
	values := make([][]byte, len(page.Items))
	for i, item := range page.Items {
		values[i] = item.Value
	}
	return values, err
}

func (s *vipkv) Transfer(ctx context.Context, from, to string) error {
	for {
		items, _, err := s.BatchGet(ctx, [][]byte{[]byte(from), []byte(to)}, 0)
		if err != nil {
			return err
		}
		var t client.Transaction
		for i, item := range items {
			value, err := balanceAfterTransfer(item.Value, i)
			if err != nil {
				return err
			}
			unchanged := client.Condition{Key: item.Key, Version: item.Version}
			t.Conditions = append(t.Conditions, unchanged)
			t.Mutations = append(t.Mutations, client.Mutation{Key: item.Key, Value: value})
		}
		_, err = s.Commit(ctx, t)
		var changed *rpcerr.ConditionFailedError
		if !errors.As(err, &changed) {
			return err
		}
	}
}

// balanceAfterTransfer returns an account's new balance. i is 0 for the sender, whose balance falls by 1, and 1 for the
// receiver, whose balance rises by 1.
func balanceAfterTransfer(value []byte, i int) ([]byte, error) {
	n, err := strconv.Atoi(string(value))
	if err != nil {
		return nil, fmt.Errorf("parse a balance: %w", err)
	}
	return strconv.AppendInt(nil, int64(n-1+2*i), 10), nil
}

func (s *vipkv) Append(ctx context.Context, stream string, body []byte) error {
	_, err := s.Client.Append(ctx, stream, []client.Record{{Body: body}}, client.AppendOptions{})
	return err
}

func (s *vipkv) Latest(ctx context.Context, stream string, n int) ([][]byte, error) {
	page, err := s.Read(ctx, stream, client.ReadOptions{Reverse: true, Limit: n})
	bodies := make([][]byte, len(page.Records))
	for i, r := range page.Records {
		bodies[i] = r.Body
	}
	return bodies, err
}
