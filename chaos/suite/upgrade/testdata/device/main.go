// This program stands for a user's device that was built with the SDK of an earlier release. It follows the inbox of the user
// fan, and prints "live" when it has caught up. After the message "bye", it syncs from the start. It prints each update.
//
// Its arguments are the endpoints and a tenant's credential.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Options{Endpoints: strings.Split(os.Args[1], ","), Credential: os.Args[2], Timeout: 2 * time.Minute})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	live := sync.OnceFunc(func() { fmt.Fprintln(os.Stdout, "live") })
	for u, err := range c.FollowInbox(ctx, "fan", &client.FollowState{}, client.FollowOptions{OnLive: live}) {
		if show(u, err) == "bye" {
			break
		}
	}
	for u, err := range c.Sync(ctx, "fan", &client.SyncState{}, client.SyncOptions{}) {
		show(u, err)
	}
}

// show prints an update, and returns its last body.
func show(u client.Update, err error) (last string) {
	if err != nil || u.Left {
		panic(fmt.Sprint(u, err))
	}
	for _, r := range u.Records {
		last = string(r.Body)
		fmt.Fprintf(os.Stdout, "%s (%d unread), ", last, u.Unread)
	}
	return last
}
