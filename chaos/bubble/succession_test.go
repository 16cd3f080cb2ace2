package bubble_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/lineage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func statusOf(t *testing.T, c *bubble.Cluster) *vipkvpb.StatusResponse {
	t.Helper()
	admin, err := c.Admin(t.Context())
	must(t, err)
	s, err := admin.Status(t.Context())
	must(t, err)
	return s
}

func wantSuperseded(t *testing.T, c *bubble.Cluster, want bool, nodes ...int) {
	t.Helper()
	for _, n := range nodes {
		reason, err := c.NotReadyReason(t.Context(), n)
		if must(t, err); want && !strings.Contains(reason, "a recovery has replaced") || !want && reason != "" {
			t.Fatalf("node %d says %q; want superseded: %t", n, reason, want)
		}
	}
}

func wantMentions(t *testing.T, list any, text string, times int) {
	t.Helper()
	if got := strings.Count(fmt.Sprint(list), text); got != times {
		t.Fatalf("%q appears %d times, want %d, in %v", text, got, times, list)
	}
}

// recoverFirst recovers the cluster from its first node, which is stopped, and starts it at its old address.
func (w *world) recoverFirst() {
	w.t.Helper()
	dirs, _, err := w.Recover(w.t.Context(), false, w.Dirs(1))
	must(w.t, err)
	w.ReplaceDirs(1, dirs[0])
	must(w.t, w.Start(1))
}

func TestSuccessionStopsReturningNodes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		write(t, acme, "before")
		old := statusOf(t, w.Cluster).ClusterId
		w.sleep(time.Second)
		w.PowerLoss(1, 2, 3)
		w.recoverFirst()

		// Behind a partition, the lost nodes form the old cluster again.
		w.Isolate(1, false)
		must(t, w.Start(2))
		must(t, w.Start(3))
		write(t, acme, "only in the old cluster")
		w.Net.HealAll()
		w.sleep(10 * time.Second)
		wantSuperseded(t, w.Cluster, true, 2, 3)
		s := statusOf(t, w.Cluster)
		if !lineage.Steps(s.Ancestors).Supersedes(s.ClusterId, old) {
			t.Fatalf("the lineage is %v", s.Ancestors)
		}
		wantMentions(t, s.Warnings, "has stopped serving", 2)
		wantMentions(t, s.Problems, "old cluster", 0)

		// They stay stopped without their successor, until the operator goes back to them.
		w.PowerLoss(1, 2, 3)
		w.Launch(2, false)
		w.Launch(3, false)
		w.sleep(10 * time.Second)
		wantSuperseded(t, w.Cluster, true, 2, 3)
		if _, err := acme.Put(t.Context(), []byte("other"), nil, client.PutOptions{}); err == nil {
			t.Fatal("a superseded cluster has taken a write")
		}
		for n := 2; n <= 3; n++ {
			must(t, os.Remove(filepath.Join(string(w.Dirs(n).Identity), "superseded")))
		}
		w.sleep(10 * time.Second)
		if got := read(acme); got != "only in the old cluster" {
			t.Errorf("the old cluster has %q", got)
		}
		must(t, w.Close())
	})
}

// The old nodes know no address of the third cluster, whose only survivor had joined the second.
func TestSuccessionReachesOverTwoRecoveriesAndNewAddresses(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, _, _ := quiet(t, 3)
		w.sleep(time.Second)
		w.PowerLoss(1, 2, 3)
		second, err := w.RecoverBeside(t.Context(), false, w.Dirs(1))
		must(t, err)
		for range 2 {
			_, err := second.Add()
			must(t, err)
		}
		admin, err := second.Admin(t.Context())
		must(t, err)
		_, err = admin.ConfirmRecovery(t.Context())
		must(t, err)
		must(t, second.WaitHealthy(t.Context(), 3))
		second.PowerLoss(1, 2, 3)
		third, err := second.RecoverBeside(t.Context(), false, second.Dirs(3))
		must(t, err)
		w.Launch(2, false)
		w.Launch(3, false)
		second.Launch(1, false)
		w.sleep(15 * time.Second)
		wantSuperseded(t, w.Cluster, true, 2, 3)
		wantSuperseded(t, second, true, 1)
		wantMentions(t, statusOf(t, third).Warnings, "has stopped serving", 3)
		must(t, w.Close())
		must(t, second.Close())
		w.sleep(time.Minute)
		wantMentions(t, statusOf(t, third).Warnings, "old cluster", 0)
		must(t, third.Close())
	})
}

func TestSuccessionSparesTheSourceOfADrill(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		w.sleep(time.Second)

		// The operator has forgotten --rehearsal, but the survivor runs on. Both sides say so.
		drill, err := w.RecoverBeside(t.Context(), false, w.copyOf(1))
		must(t, err)
		w.sleep(15 * time.Second)
		wantSuperseded(t, w.Cluster, false, 1, 2, 3)
		wantMentions(t, statusOf(t, drill).Problems, "may take writes", 3)
		wantMentions(t, statusOf(t, w.Cluster).Warnings, "recovered from copies", 1)
		must(t, w.Stop(1))
		w.sleep(10 * time.Second)
		wantSuperseded(t, w.Cluster, false, 2, 3)
		must(t, drill.Close())

		// A rehearsal stops nobody, even at the survivor's own address, and keeps nobody from starting.
		dirs, _, err := w.Recover(t.Context(), true, w.Dirs(1))
		must(t, err)
		w.ReplaceDirs(1, dirs[0])
		must(t, w.Start(1))
		must(t, w.Stop(2))
		must(t, w.Start(2))
		w.sleep(10 * time.Second)
		wantSuperseded(t, w.Cluster, false, 1, 2, 3)
		must(t, w.Stop(1))
		write(t, acme, "still served")
		must(t, w.Close())
	})
}
