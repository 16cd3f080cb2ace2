package bubble_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
)

// quiet starts a cluster without load, and returns it with a tenant's client and credential.
func quiet(t *testing.T, nodes int) (w *world, acme *client.Client, credential string) {
	t.Helper()
	w = &world{t: t, live: nodes}
	var err error
	w.Cluster, err = bubble.New(t.Context(), nodes, options(t))
	must(t, err)
	admin, err := w.Admin(t.Context())
	must(t, err)
	_, credential, err = admin.CreateTenant(t.Context(), "acme")
	must(t, err)
	acme, err = w.Open(credential)
	must(t, err)
	return w, acme, credential
}

func write(t *testing.T, cl *client.Client, value string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := cl.Put(ctx, []byte("k"), []byte(value), client.PutOptions{})
	must(t, err)
}

func read(cl *client.Client) string {
	got, err := cl.Get(context.Background(), []byte("k"))
	if err != nil {
		return "error: " + err.Error()
	}
	return string(got.Value)
}

// Two of three copies are a quorum, so they may be restored beside the original. When this copy had no leader, its
// clients wrote to the third node of the original.
func TestClientsOfAPartialCopyStayThere(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, credential := quiet(t, 3)
		write(t, acme, "before")
		w.sleep(2 * time.Second)
		w.PowerLoss(1, 2, 3)
		copies := []bubble.Dirs{w.copyOf(1), w.copyOf(2)}
		w.mend()
		write(t, acme, "original")
		r, err := w.RestoreStopped(copies)
		must(t, err)
		must(t, r.Start(1))
		must(t, r.Start(2))
		w.sleep(3 * time.Second) // until the certificates have the new addresses
		cl, err := r.Open(credential)
		must(t, err)
		write(t, cl, "copy")
		w.sleep(3 * time.Second)
		r.PowerLoss(2)
		if _, err := cl.Put(t.Context(), []byte("k"), []byte("for the copy"), client.PutOptions{}); err == nil {
			t.Error("a write to a copy without a quorum was acknowledged")
		}
		if got := read(acme); got != "original" {
			t.Errorf("the original holds %q", got)
		}
		must(t, r.Close())
		must(t, w.Close())
	})
}

// Copies of different moments were restored without an error, and an acknowledged write was lost.
func TestCopiesOfDifferentMomentsAreNotRestored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		write(t, acme, "1")
		w.sleep(time.Second)
		old := w.copyOf(1)
		w.sleep(25 * time.Second) // by now all nodes know newer generations of node 1 than the copy has
		write(t, acme, "2")
		w.sleep(time.Second)
		w.PowerLoss(1, 2, 3)
		if _, err := w.RestoreStopped([]bubble.Dirs{old, w.copyOf(3), w.copyOf(2)}); err == nil ||
			!strings.Contains(err.Error(), "node 1 kept running") {
			t.Errorf("got %v", err)
		}
		must(t, w.Close())
	})
}

// An interrupted restore left stores of two clusters, and later restores refused every combination of them.
func TestRestorationThatWasCutShortIsFinished(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		write(t, acme, "v")
		w.sleep(time.Second)
		var dirs []bubble.Dirs
		for n := 1; n <= 3; n++ {
			must(t, w.Stop(n))
			dirs = append(dirs, w.copyOf(n))
		}
		copies, err := w.CopyToDisk(dirs, func(i int) string { return fmt.Sprintf("%s:2", w.Addr(i+1)) })
		must(t, err)
		blocked := copies[2].DataDir + ".identity"
		must(t, os.Symlink(t.TempDir()+"/gone", blocked))
		if _, err := node.Restore(w.Keyfile(), copies); err == nil {
			t.Fatal("not cut short")
		}
		must(t, os.Remove(blocked))
		done, err := node.Restore(w.Keyfile(), copies)
		must(t, err)
		if len(done) != 3 || done[0].Member.Cluster != done[2].Member.Cluster {
			t.Errorf("restored: %+v", done)
		}
		must(t, w.Close())
	})
}

// When a node had been started more often than its directory records, an old copy of it was accepted at its fourth
// start.
func TestOldCopyOfANodeThatWasStartedOften(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		write(t, acme, "1")
		must(t, w.Stop(3))
		must(t, bubble.AgeHistory(w.Dirs(3), 600))
		must(t, w.Start(3))
		must(t, w.WaitHealthy(t.Context(), 3))
		w.sleep(time.Second)
		old := w.copyOf(3)
		w.sleep(33 * time.Second)
		w.PowerLoss(3)
		w.ReplaceDirs(3, old)
		for range 8 {
			w.Launch(3, false)
			w.sleep(time.Second)
			if reason, err := w.NotReadyReason(t.Context(), 3); err != nil || !strings.Contains(reason, "old copy") {
				t.Fatalf("the node waits for %q, %v", reason, err)
			}
			must(t, w.Stop(3))
		}
		must(t, w.Close())
	})
}

// After 40 days without power one clock was wrong and one node stayed down. All certificates had expired 30 days
// after the stop, so no client could connect.
func TestClientsGetInAfterALongStop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, credential := quiet(t, 3)
		write(t, acme, "v")
		w.sleep(2 * time.Second)
		must(t, w.CloseClients())
		for n := 1; n <= 3; n++ {
			must(t, w.Stop(n))
		}
		w.sleep(40 * 24 * time.Hour)
		w.SetClock(1, -50*year) // its battery is empty
		must(t, w.Start(1))
		must(t, w.Start(2))
		w.sleep(90 * time.Second)
		cl, err := w.Open(credential)
		must(t, err)
		if got := read(cl); got != "v" {
			t.Errorf("got %q", got)
		}
		must(t, w.Close())
	})
}
