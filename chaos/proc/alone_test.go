package proc_test

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Two of three nodes are killed. The third serves no reads and no writes, reports that by its exit code,
// and recovers by itself when the others are back.
func TestAloneServesNothing(t *testing.T) {
	ctx := t.Context()
	c := newCluster(t, proc.Options{})
	key, err := c.NewTenant(ctx, "app")
	must(t, err)
	put := func(value string) (int, string, time.Duration) {
		began := time.Now()
		code, _, errs := vipkv(t, c, key, "kv", "put", "k", value, "--timeout", "4s")
		return code, errs, time.Since(began)
	}
	if code, _, errs := vipkv(t, c, key, "kv", "put", "k", "before", "--timeout", "3m"); code != 0 {
		t.Fatalf("put ends with %d: %s", code, errs)
	}
	must(t, c.Kill(1))
	must(t, c.Kill(2))
	for range 2 {
		code, errs, took := put("alone")
		t.Logf("exit %d after %v: %s", code, took.Round(time.Millisecond), strings.TrimSpace(errs))
		if code != 6 && code != 7 {
			t.Errorf("put at a lone node ends with %d after %v: %s", code, took, errs)
		}
	}
	if code, out, errs := vipkv(t, c, key, "kv", "get", "k", "--timeout", "3s"); code != 6 {
		t.Errorf("get at a lone node ends with %d: %q %s", code, out, errs)
	}
	if !c.Running(3) {
		t.Fatal("the lone node has ended")
	}
	must(t, c.Start(2))
	must(t, observe.WaitFor(ctx, smokePatience, "two of three serve", func() (string, error) {
		if code, errs, _ := put("after"); code != 0 {
			return errs, nil
		}
		return "", nil
	}))
	if code, out, errs := vipkv(t, c, key, "kv", "get", "k"); code != 0 || strings.TrimSpace(out) != "after" {
		t.Errorf("get ends with %d: %q %s", code, out, errs)
	}
	must(t, c.Start(1))
	must(t, c.WaitHealthy(ctx, 3))
}

// A node that joins while no other node is reachable keeps trying and logs why. When a node is reachable, it joins.
func TestJoinWaitsForThePeer(t *testing.T) {
	p := newPlace(t)
	token, err := p.c.JoinToken()
	must(t, err)
	must(t, p.c.Kill(1))
	log := filepath.Join(p.scratch, "joiner.log")
	args := p.args(t, map[string]string{"data": filepath.Join(p.scratch, "joiner"), "join": p.c.Peer(1),
		"join-token": token})
	joiner, err := proc.Spec{Binary: bin.release, Args: args, Log: log}.Start()
	must(t, err)
	t.Cleanup(func() { must(t, joiner.Kill()) })
	must(t, observe.WaitFor(t.Context(), smokePatience, "the node says that it cannot join", func() (string, error) {
		says, err := proc.Tail(log, 64<<10)
		if !strings.Contains(says, "level=WARN") || !strings.Contains(says, "join") {
			return "it says: " + says, err
		}
		return "", err
	}))
	time.Sleep(2 * time.Second)
	if !joiner.Running() {
		says, _ := proc.Tail(log, 4<<10)
		t.Fatalf("it gave up: %s", says)
	}
	must(t, p.c.Start(1))
	must(t, p.c.WaitStatus(t.Context(), smokePatience, "the node joins", func(s *vipkvpb.StatusResponse) string {
		if len(s.Nodes) < 2 || !slices.Contains(observe.LiveNodes(s), 2) {
			return "it is not live"
		}
		return ""
	}))
	p.kept(t)
}

// A node that waits to join stops on SIGTERM with exit code 0, and the next start finds nothing that it refuses.
func TestStopWhileJoining(t *testing.T) {
	scratch := t.TempDir()
	addrs, err := proc.FreeAddresses(4)
	must(t, err)
	keyfile := filepath.Join(scratch, "keyfile")
	makeKeyfile(t, keyfile)
	args := []string{"start", "--data", filepath.Join(scratch, "data"), "--keyfile", keyfile, "--listen", addrs[0],
		"--listen-peer", addrs[1], "--listen-http", addrs[2], "--join", addrs[3]}
	for _, name := range []string{"first.log", "second.log"} {
		log := filepath.Join(scratch, name)
		p, err := proc.Spec{Binary: bin.release, Args: args, Log: log}.Start()
		must(t, err)
		must(t, observe.WaitFor(t.Context(), smokePatience, "it tries to join", func() (string, error) {
			says, err := proc.Tail(log, 64<<10)
			if !strings.Contains(says, "join") {
				return "it says: " + says, err
			}
			return "", err
		}))
		must(t, p.Signal(syscall.SIGTERM))
		code, err := p.Wait(smokePatience)
		if err != nil || code != 0 {
			must(t, p.Kill())
			says, _ := proc.Tail(log, 4<<10)
			t.Fatalf("exit code %d, %v: %s", code, err, says)
		}
	}
}
