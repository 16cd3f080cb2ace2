package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/vipkv/vipkv/chaos/proc"
)

const (
	etcdUser       = "bench"
	etcdPassword   = "bench"
	etcdQuotaBytes = 8 << 30 // the default of 2 GiB is too small for 10 million keys
)

// startEtcd starts three nodes of etcd in dir, which must exist. It enables TLS and authentication, raises the storage
// quota, and otherwise keeps etcd's defaults.
func startEtcd(ctx context.Context, binary, dir string) (*cluster, error) {
	addrs, err := proc.FreeAddresses(9) // for clients, peers and metrics; three of each
	if err != nil {
		return nil, err
	}
	c := &cluster{
		name: "etcd", clients: addrs[:3], peers: addrs[3:6],
		syncMetric: "etcd_disk_wal_fsync_duration_seconds", refusalText: "user name is empty",
	}
	err = c.startNodes(binary, dir, func(i int, data string) []string {
		metrics := "http://" + addrs[6+i]
		c.metrics = append(c.metrics, addrs[6+i])
		return append(c.etcdArgs("https://", i, data), "--auto-tls", "--peer-auto-tls", "--listen-metrics-urls", metrics)
	})
	if err != nil {
		return c, err
	}
	c.anonymous = func(ctx context.Context) (store, error) { return dialEtcd(ctx, c.clients, "", "") }
	c.openAt = func(ctx context.Context, addr string) (store, error) {
		return dialEtcd(ctx, []string{addr}, etcdUser, etcdPassword)
	}
	c.open = func(ctx context.Context) (store, error) {
		return dialEtcd(ctx, c.clients, etcdUser, etcdPassword)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return c, c.enableAuth(ctx)
}

// startPlainEtcd is like startEtcd, without TLS and authentication. It gives the nodes further arguments.
func startPlainEtcd(ctx context.Context, binary, dir string) (*cluster, error) {
	addrs, err := proc.FreeAddresses(6)
	if err != nil {
		return nil, err
	}
	c := &cluster{name: "etcd", clients: addrs[:3], peers: addrs[3:], caveat: "etcd runs without TLS and credentials."}
	c.open = func(ctx context.Context) (store, error) { return dialPlainEtcd(ctx, c.clients) }
	err = c.startNodes(binary, dir, func(i int, data string) []string {
		return c.etcdArgs("http://", i, data)
	})
	if err != nil {
		return c, err
	}
	s, err := c.open(ctx)
	if err != nil {
		return c, err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, err = s.Get(ctx, checkKey) // waits for a leader
	return c, err
}

func dialPlainEtcd(ctx context.Context, addrs []string) (*etcd, error) {
	cl, err := clientv3.New(clientv3.Config{Context: ctx, Endpoints: addrs, DialTimeout: startTimeout, Logger: zap.NewNop()})
	return &etcd{cl}, err
}

func (c *cluster) etcdArgs(scheme string, i int, data string) []string {
	client, peer := scheme+c.clients[i], scheme+c.peers[i]
	name := func(i int) string { return fmt.Sprintf("node%d", i+1) }
	var members []string
	for i, p := range c.peers {
		members = append(members, name(i)+"="+scheme+p)
	}
	return []string{
		"--name", name(i), "--data-dir", data, "--log-level", "warn",
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(members, ","),
		"--quota-backend-bytes", fmt.Sprint(int64(etcdQuotaBytes)),
	}
}

func dialEtcd(ctx context.Context, addrs []string, user, password string) (*etcd, error) {
	cl, err := clientv3.New(clientv3.Config{
		Context: ctx, Endpoints: addrs, Username: user, Password: password,
		DialTimeout: startTimeout, Logger: zap.NewNop(),
		// The certificates of --auto-tls are self-signed.
		TLS: &tls.Config{InsecureSkipVerify: true},
	})
	return &etcd{cl}, err
}

// enableAuth makes etcd authenticate its clients. It first creates the user etcdUser, which the workloads use. That
// user can access only the keys that begin with keyPrefix.
func (c *cluster) enableAuth(ctx context.Context) error {
	cl, err := dialEtcd(ctx, c.clients, "", "")
	if err != nil {
		return err
	}
	defer cl.Close()
	grant := func() error {
		end, allow := clientv3.GetPrefixRangeEnd(keyPrefix), clientv3.PermReadWrite
		_, err := cl.RoleGrantPermission(ctx, etcdUser, keyPrefix, end, clientv3.PermissionType(allow))
		return err
	}
	for _, step := range []func() error{
		func() error { _, err := cl.RoleAdd(ctx, etcdUser); return err },
		grant,
		func() error { _, err := cl.UserAdd(ctx, etcdUser, etcdPassword); return err },
		func() error { _, err := cl.UserGrantRole(ctx, etcdUser, etcdUser); return err },
		func() error { _, err := cl.UserAdd(ctx, "root", etcdPassword); return err },
		func() error { _, err := cl.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := cl.AuthEnable(ctx); return err },
	} {
		if err := step(); err != nil {
			return fmt.Errorf("set up the users of etcd: %w", err)
		}
	}
	return nil
}

// etcd is a client of etcd.
type etcd struct{ *clientv3.Client }

func (s *etcd) Put(ctx context.Context, key string, value []byte) error {
	_, err := s.Client.Put(ctx, key, string(value))
	return err
}

func (s *etcd) PutAll(ctx context.Context, keys []string, values [][]byte) error {
	var writes []clientv3.Op
	for i, key := range keys {
		writes = append(writes, clientv3.OpPut(key, string(values[i])))
	}
	_, err := s.Txn(ctx).Then(writes...).Commit()
	return err
}

func (s *etcd) Get(ctx context.Context, key string) ([]byte, error) {
	r, err := s.Client.Get(ctx, key)
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0].Value, nil
}

func (s *etcd) Scan(ctx context.Context, start, end string) ([][]byte, error) {
	return s.list(ctx, start, clientv3.WithRange(end))
}

func (s *etcd) list(ctx context.Context, key string, o ...clientv3.OpOption) ([][]byte, error) {
	r, err := s.Client.Get(ctx, key, o...)
	if err != nil {
		return nil, err
	}
	values := make([][]byte, len(r.Kvs))
	for i, kv := range r.Kvs {
		values[i] = kv.Value
	}
	return values, nil
}

func (s *etcd) Transfer(ctx context.Context, from, to string) error {
	for {
		read, err := s.Txn(ctx).Then(clientv3.OpGet(from), clientv3.OpGet(to)).Commit()
		if err != nil {
			return err
		}
		var conditions []clientv3.Cmp
		var writes []clientv3.Op
		for i, r := range read.Responses {
			for _, kv := range r.GetResponseRange().Kvs {
				value, err := balanceAfterTransfer(kv.Value, i)
				if err != nil {
					return err
				}
				key := string(kv.Key)
				unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", kv.ModRevision)
				conditions = append(conditions, unchanged)
				writes = append(writes, clientv3.OpPut(key, string(value)))
			}
		}
		done, err := s.Txn(ctx).If(conditions...).Then(writes...).Commit()
		if err != nil || done.Succeeded {
			return err
		}
	}
}

// Append emulates a stream with keys. The key STREAM holds the number of the last record, and the key STREAM/N holds
// record N.
func (s *etcd) Append(ctx context.Context, stream string, body []byte) error {
	for {
		read, err := s.Client.Get(ctx, stream)
		if err != nil {
			return err
		}
		var last int
		var revision int64 // 0: the stream does not exist
		for _, kv := range read.Kvs {
			revision = kv.ModRevision
			if last, err = strconv.Atoi(string(kv.Value)); err != nil {
				return fmt.Errorf("parse the number of the last record of %s: %w", stream, err)
			}
		}
		done, err := s.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(stream), "=", revision)).
			Then(clientv3.OpPut(stream, strconv.Itoa(last+1)),
				clientv3.OpPut(fmt.Sprintf("%s/%012d", stream, last+1), string(body))).
			Commit()
		if err != nil || done.Succeeded {
			return err
		}
	}
}

func (s *etcd) Latest(ctx context.Context, stream string, n int) ([][]byte, error) {
	return s.list(ctx, stream+"/", clientv3.WithPrefix(), clientv3.WithLimit(int64(n)),
		clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
}
