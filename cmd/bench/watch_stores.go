package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/kv/client"
)

func (s *vipkv) Follow(ctx context.Context, prefix string, f func(value []byte)) error {
	begun := make(chan error, 1)
	go func() {
		first := true
		for b, err := range s.Watch(ctx, client.KeyPrefix([]byte(prefix)), client.WatchOptions{}) {
			if first {
				begun <- err
				first = false
			}
			for i := range b.Changes {
				f(b.Changes[i].Value)
			}
		}
	}()
	return <-begun
}

func (s *etcd) Follow(ctx context.Context, prefix string, f func(value []byte)) error {
	changes := s.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	created := <-changes
	// A stream of watches keeps the token with which it was opened, which etcd may refuse. Other metadata selects
	// another stream.
	for try := 1; try <= 5 && created.Err() != nil && strings.Contains(created.Err().Error(), "invalid auth token"); try++ {
		changes = s.Watch(metadata.AppendToOutgoingContext(ctx, "stream", strconv.Itoa(try)), prefix,
			clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		created = <-changes
	}
	go func() {
		for r := range changes {
			for _, e := range r.Events {
				f(e.Kv.Value)
			}
		}
	}()
	return created.Err()
}

// compareCatchUp compares reading the changes of every tenth key with scanning as many keys.
func (b *bench) compareCatchUp(ctx context.Context) error {
	const prefix, changed, batch = keyPrefix + "large/", catchUpKeys / catchUpEvery, 10_000
	cl, target := b.vipkv.stores[0].(*vipkv), client.KeyPrefix([]byte(prefix))
	name := func(i int) []byte { return fmt.Appendf(nil, "%s%08d", prefix, i) }
	write := func(step int) error {
		for first := 0; first < catchUpKeys; first += batch * step {
			var t client.Transaction
			for i := range batch {
				t.Mutations = append(t.Mutations, client.Mutation{Key: name(first + i*step), Value: make([]byte, watchValueLen)})
			}
			if _, err := cl.Commit(ctx, t); err != nil {
				return err
			}
		}
		return nil
	}
	if err := write(1); err != nil {
		return err
	}
	start, err := cl.Changes(ctx, target, client.ChangesOptions{})
	if err == nil {
		err = write(catchUpEvery)
	}
	if err != nil {
		return err
	}
	catchUp := func(ctx context.Context) ([]float64, error) {
		n, began := 0, time.Now()
		for b, err := range cl.Watch(ctx, target, client.WatchOptions{Token: start.Token}) {
			if n += len(b.Changes); err != nil || n >= changed {
				return []float64{time.Since(began).Seconds()}, checkLength(err, n, changed)
			}
		}
		return nil, ctx.Err()
	}
	scan := func(ctx context.Context) ([]float64, error) {
		n, began := 0, time.Now()
		for _, err := range cl.Client.Scan(ctx, client.ScanOptions{Start: name(0), End: name(changed)}) {
			if n++; err != nil {
				return nil, err
			}
		}
		return []float64{time.Since(began).Seconds()}, checkLength(nil, n, changed)
	}
	return compareSides(ctx, watchWindows, [2]side{catchUp, scan}, row{"seconds: 200,000 changes among 2,000,000 keys, a scan", 2, true})
}
