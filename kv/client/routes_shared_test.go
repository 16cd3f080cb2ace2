package client_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/wait"
)

// A back end that calls WithCredential for each request locates each tenant once. Later, one Locate renews all routes.
func TestTenantsOfABackEndShareLocates(t *testing.T) {
	c := clienttest.Start(t, 1)
	var credentials []string
	for i := range 40 {
		credentials = append(credentials, c.Tenant(fmt.Sprint("t", i)))
	}
	var elapsed atomic.Int64
	start := time.Now()
	root := open(t, c, client.Options{AttemptTimeout: time.Minute, World: &client.World{Wait: wait.Real{}, Clock: time.Now,
		Now: func() time.Time { return start.Add(time.Duration(elapsed.Load())) }, Draw: rand.Int64N}})
	for round, wantLocates := range []int{40, 40, 41, 41} {
		for _, credential := range credentials {
			if _, err := root.WithCredential(credential).Put(t.Context(), []byte("k"), nil, client.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(c.Calls("Locate")); n != wantLocates {
			t.Errorf("round %d: %d Locates, want %d", round, n, wantLocates)
		}
		elapsed.Add(int64(6 * time.Second))
	}
}
