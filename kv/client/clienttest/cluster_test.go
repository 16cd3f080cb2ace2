package clienttest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/credential"
)

var key = []byte("k")

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func open(tb testing.TB, cluster *clienttest.Cluster, credential string) *client.Client {
	c, err := client.Open(tb.Context(), client.Options{Endpoints: cluster.Endpoints(), Credential: credential,
		Timeout: time.Minute, AttemptTimeout: time.Minute})
	must(tb, err)
	tb.Cleanup(func() { must(tb, c.Close()) })
	return c
}

// startWatch returns the error of a new watch's first batch.
func startWatch(t *testing.T, c *client.Client) error {
	for _, err := range c.Watch(t.Context(), client.KeyPrefix(nil), client.WatchOptions{InitialState: true}) {
		return err
	}
	return errors.New("the watch has ended without a batch")
}

func TestRevocationHoldsAtOnceAndItsCallsAreRecorded(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	text := cluster.Tenant("t")
	c, admin := open(t, cluster, text), open(t, cluster, cluster.AdminCredential()).Admin()
	_, err := c.Put(t.Context(), key, nil, client.PutOptions{})
	must(t, err)
	id, _ := credential.KeyIDOf(text)
	must(t, admin.RevokeCredential(t.Context(), client.Owner{Tenant: "t"}, id))
	_, err = c.Get(t.Context(), key)
	for method, err := range map[string]error{"Get": err, "Subscribe": startWatch(t, c)} {
		if n := len(cluster.Calls(method)); status.Code(err) != codes.Unauthenticated || n != 1 {
			t.Errorf("%s: %v after %d calls", method, err, n)
		}
	}
}

func TestFaultsEndWatches(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c := open(t, cluster, cluster.Tenant("t"))
	_, err := c.Put(t.Context(), key, nil, client.PutOptions{})
	must(t, err)
	for name, set := range map[string]func(clienttest.Fault){"Before": cluster.Before, "After": cluster.After} {
		set(func(context.Context, clienttest.Call) error { return status.Error(codes.PermissionDenied, "injected") })
		if err := startWatch(t, c); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: %v", name, err)
		}
		set(nil)
		must(t, startWatch(t, c))
	}
}

func TestSetAheadExpiresKeysAndKeepsVersionsGrowing(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	c := open(t, cluster, cluster.Tenant("t"))
	var last uint64
	for _, ahead := range []time.Duration{-48 * time.Hour, 2 * time.Hour, 0} {
		cluster.SetAhead(ahead)
		if _, err := c.Get(t.Context(), key); errors.Is(err, client.ErrNotFound) != (ahead != 0) {
			t.Errorf("%v ahead: %v", ahead, err)
		}
		w, err := c.Put(t.Context(), key, nil, client.PutOptions{TTL: time.Hour})
		if must(t, err); uint64(w.Version) <= last {
			t.Errorf("%v ahead: version %d follows %d", ahead, w.Version, last)
		}
		last = uint64(w.Version)
	}
}

func TestCallsThatNeedAClusterAreUnimplemented(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cluster.Tenant("t")
	_, err := open(t, cluster, cluster.AdminCredential()).Admin().SetQuota(t.Context(), "t", client.QuotaChange{})
	if status.Code(err) != codes.Unimplemented {
		t.Error(err)
	}
}

func BenchmarkStart(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		clienttest.Start(b, 1).Tenant("t")
	}
}
