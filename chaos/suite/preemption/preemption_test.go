package preemption

import (
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/rawconn"
)

// A message wakes an idle process, which then computes on all its processors. Its other goroutines must still get their turns.
func TestWorkAfterAReadIsPreempted(t *testing.T) {
	const variable, rounds = "RAWCONN_TEST_PEER", 3
	if addr := os.Getenv(variable); addr != "" {
		computeAfterEachRead(t, addr, rounds)
		return
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		for b := make([]byte, 1); err == nil; _, err = c.Read(b) {
			time.Sleep(200 * time.Millisecond) // until the child is idle
			_, _ = c.Write(b)
		}
	}()
	// The timers of other tests would wake the monitor, so the reader has a process of its own.
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
	child.Env = append(os.Environ(), variable+"="+l.Addr().String())
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func computeAfterEachRead(t *testing.T, addr string, rounds int) {
	runtime.GOMAXPROCS(1)
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c = new(rawconn.Group).Wrap(c)
	for b := make([]byte, 1); rounds > 0; rounds-- {
		if _, err := c.Read(b); err != nil {
			t.Fatal(err)
		}
		var ran atomic.Bool
		go ran.Store(true)
		for began := time.Now(); !ran.Load(); {
			if time.Since(began) > 10*time.Second {
				t.Fatal("another goroutine has not run for 10 seconds")
			}
		}
		if _, err := c.Write(b); err != nil {
			t.Fatal(err)
		}
	}
}
