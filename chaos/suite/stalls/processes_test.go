package stalls

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
)

// The leader's log is a pipe that fills up. Another node's restart makes the placement driver log while it holds its lock.
func TestLog(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	must(t, syscall.Mkfifo(log, 0o600))
	pipe := sure(os.OpenFile(log, os.O_RDWR, 0))(t)
	defer pipe.Close()
	c := proctest.NewCluster(t, proc.Options{Binary: proctest.Build(t), Wrapper: func(n int) []string {
		if n != victim {
			return nil
		}
		return []string{"/bin/sh", "-c", `exec "$@" >"$0" 2>&1`, log}
	}})
	f := newTraffic(t, c.View, c, promptReal)
	f.lead(victim, victim)
	for err := pipe.SetWriteDeadline(time.Now().Add(time.Second)); err == nil; {
		_, err = pipe.Write([]byte{0})
	}
	f.expectOf("the log is blocked, and a node is down", 5*time.Second, 5*time.Second, func() {}, func() (end func()) {
		f.lead(victim, victim)
		must(t, c.Kill(2))
		return func() {
			must(t, c.Start(2))
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			must(t, c.WaitHealthy(ctx, 3))
		}
	})
	f.expectOf("the log is blocked", 0, 10*time.Second, func() {}, func() (end func()) { return func() {} })
	if events := f.stalls(); events != "" {
		t.Errorf("the events are %q", events)
	}
	must(t, c.Process(victim).Signal(syscall.SIGTERM))
	if code, err := c.Process(victim).Wait(30 * time.Second); code != 0 || err != nil {
		t.Errorf("after SIGTERM, the exit code is %d: %v", code, err)
	}
}

// This test takes all CPUs, so no other one runs beside it.
func TestOverloadAndPausesAreNoStall(t *testing.T) {
	c := proctest.NewCluster(t, proc.Options{Binary: proctest.Build(t)})
	f := newTraffic(t, c.View, c, promptReal)
	f.expectOf("the overload has ended", recovery, 2*time.Second, func() {}, func() (end func()) {
		overloadAndPause(t, c, f)
		return func() {}
	})
	if events := f.stalls(); events != "" || !c.Running(1) || !c.Running(2) || !c.Running(3) {
		t.Errorf("a node has ended, or has stalled: %q", events)
	}
}

func overloadAndPause(t *testing.T, c *proc.Cluster, f *traffic) {
	stop := background(t, func(ctx context.Context) {
		var callers sync.WaitGroup
		for range 8 {
			cl := f.open(f.options)
			for range 500 {
				callers.Go(func() {
					for ctx.Err() == nil {
						_, _ = cl.Put(ctx, f.fresh("a"), nil, client.PutOptions{})
					}
				})
			}
		}
		callers.Wait()
	})
	defer stop()
	time.Sleep(15 * time.Second)
	pause := func(d time.Duration) {
		must(t, c.Signal(syscall.SIGSTOP, 1, 2, 3))
		time.Sleep(d)
		must(t, c.Signal(syscall.SIGCONT, 1, 2, 3))
	}
	for range 50 { // a CPU quota of a tenth
		pause(270 * time.Millisecond)
		time.Sleep(30 * time.Millisecond)
	}
	pause(10 * time.Second)
	time.Sleep(3 * time.Second)
}
