//go:build deploy

package deploy

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// clientsEndpoint is the Service, by its full name.
const clientsEndpoint = "vipkv.db.svc.cluster.local:7400"

// load writes and reads keys through one client with the SDK's defaults. A failed request fails the test.
type load struct {
	stop func()

	mu struct {
		sync.Mutex
		acknowledged []string
		longest      time.Duration // of the puts since the last call of longestPut
	}
}

func openClient(t *testing.T, credential string) *client.Client {
	cl, err := client.Open(t.Context(), client.Options{Endpoints: []string{clientsEndpoint}, Credential: credential})
	must(t, err)
	t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// startLoad starts a writer for each prefix.
func startLoad(t *testing.T, cl *client.Client, prefixes ...string) *load {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	l := &load{stop: func() { cancel(); writers.Wait() }}
	t.Cleanup(l.stop)
	for _, prefix := range prefixes {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if err := l.putAndGet(context.WithoutCancel(ctx), cl, fmt.Sprint(prefix, i)); err != nil {
					t.Errorf("%s: %v", time.Now().Format(time.TimeOnly), err)
				}
				<-time.After(100 * time.Millisecond)
			}
		})
	}
	return l
}

func (l *load) putAndGet(ctx context.Context, cl *client.Client, key string) error {
	began := time.Now()
	if _, err := cl.Put(ctx, []byte(key), []byte(key), client.PutOptions{}); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	l.mu.Lock()
	l.mu.acknowledged, l.mu.longest = append(l.mu.acknowledged, key), max(l.mu.longest, time.Since(began))
	l.mu.Unlock()
	if item, err := cl.Get(ctx, []byte(key)); err != nil || string(item.Value) != key {
		return fmt.Errorf("get %s: %q, %v", key, item.Value, err)
	}
	return nil
}

// longestPut returns the duration of the longest put since the previous call.
func (l *load) longestPut() (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest, l.mu.longest = l.mu.longest, 0
	return longest.Round(time.Millisecond)
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.acknowledged
}

// checkKeys fails unless the client's tenant has all the keys that a load has written.
func checkKeys(t *testing.T, cl *client.Client, keys []string) {
	t.Helper()
	stored := map[string]string{}
	for item, err := range cl.Scan(t.Context(), client.ScanOptions{}) {
		must(t, err)
		stored[string(item.Key)] = string(item.Value)
	}
	for _, key := range keys {
		if stored[key] != key {
			t.Fatalf("the acknowledged key %s has the value %q", key, stored[key])
		}
	}
	t.Logf("all %d acknowledged writes are there", len(keys))
}
