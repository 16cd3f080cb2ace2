// This program stands for a user's program that was built with the SDK of an earlier release. It makes rounds of calls
// until its standard input is closed, and then prints their number. It panics at the first wrong answer.
//
// Its arguments are the endpoints, a tenant's credential, and a prefix for its keys.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

func main() {
	c, err := client.Open(context.Background(),
		client.Options{Endpoints: strings.Split(os.Args[1], ","), Credential: os.Args[2], Timeout: 2 * time.Minute})
	must(err == nil, "open", err)
	defer c.Close()
	closed := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()
	for n := 1; ; n++ {
		round(context.Background(), c, os.Args[3], n)
		select {
		case <-closed:
			fmt.Fprintln(os.Stdout, n)
			return
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// round makes round n, counted from 1. Each of its writes must take effect exactly once.
func round(ctx context.Context, c *client.Client, prefix string, n int) {
	key, count, value := []byte(prefix+"/key"), []byte(prefix+"/count"), []byte(strconv.Itoa(n))
	put, err := c.Put(ctx, key, value, client.PutOptions{TTL: time.Hour})
	must(err == nil, "put", err)
	item, err := c.Get(ctx, key)
	must(err == nil && string(item.Value) == string(value) && item.Version == put.Version, "get", item, err)
	_, err = c.Put(ctx, key, nil, client.PutOptions{IfAbsent: true})
	failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err)
	must(ok && failed.ActualVersion == put.Version, "conditional put", err)

	_, err = c.Txn(ctx, func(tx *client.Tx) error {
		item, err := tx.Get(ctx, key)
		if err != nil {
			return err
		}
		tx.Delete(key)
		tx.Add(count, 1)
		tx.Append(prefix, client.Record{ClientID: string(value), Body: item.Value})
		return nil
	})
	must(err == nil, "transaction", err)
	_, err = c.Get(ctx, key)
	must(errors.Is(err, client.ErrNotFound), "get of a deleted key", err)
	page, err := c.ScanPage(ctx, client.ScanOptions{Start: []byte(prefix + "/"), End: client.PrefixEnd([]byte(prefix + "/"))})
	must(err == nil && len(page.Items) == 1 && string(page.Items[0].Value) == string(value), "scan", page, err)
	item, _, err = c.Followers(client.FollowerOptions{}).Get(ctx, count, 0)
	must(err == nil && string(item.Value) == string(value), "follower read", item, err)
	records, err := c.Latest(ctx, prefix, 1)
	must(err == nil && len(records) == 1 && records[0].Seq == uint64(n) && string(records[0].Body) == string(value),
		"read of the stream", records, err)
}

func must(ok bool, call string, got ...any) {
	if !ok {
		panic(fmt.Sprintf("%s: %+v", call, got))
	}
}
