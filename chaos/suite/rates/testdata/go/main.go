// This program is written for the Go SDK of 0.6.0. countTrips in rates_test.go describes its arguments and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func main() {
	const patience = 2 * time.Minute
	ctx, prefix, input := context.Background(), os.Args[3], bufio.NewScanner(os.Stdin)
	// The SDK learns the node's own address, but must stay on the link.
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", os.Args[1])
	}
	db := must(client.Open(ctx, client.Options{Endpoints: os.Args[1:2], Dial: dial, Credential: os.Args[2], Plaintext: true,
		Timeout: patience, AttemptTimeout: patience}))
	key, room := []byte(prefix+"key"), prefix+"room"
	report := func(part string) {
		must(fmt.Fprintln(os.Stdout, part))
		input.Scan()
	}
	must(db.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))
	report("connect")
	for _, c := range []struct {
		name string
		call func(id string)
	}{
		{"put", func(id string) { must(db.Put(ctx, key, []byte(id), client.PutOptions{})) }},
		{"get", func(string) { must(db.Get(ctx, key)) }},
		{"append-with-id", func(id string) {
			must(db.Append(ctx, prefix+"log", []client.Record{{ClientID: id}}, client.AppendOptions{}))
		}},
		{"send", func(id string) { must(db.Send(ctx, room, "ada", client.Record{ClientID: id}, client.SendOptions{})) }},
	} {
		for i := range 8 {
			c.call(fmt.Sprint(c.name, "-", i))
		}
		report(c.name + "-awaited")
		var calls sync.WaitGroup
		for i := range 200 {
			calls.Go(func() { c.call(fmt.Sprint(c.name, "+", i)) })
		}
		calls.Wait()
		report(c.name + "-at-once")
	}
}
