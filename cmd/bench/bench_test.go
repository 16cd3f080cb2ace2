package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		figure        string
		target, ratio float64
		want          string
	}{
		{rate, 2, 2.3, "met"}, {rate, 2, 2.1, "level"},
		{rate, 2, 1.9, "level"}, {rate, 2, 1.7, "missed"},
		{p99, .5, .4, "met"}, {p99, .5, .52, "level"}, {p99, .5, .6, "missed"},
		{serverCPU, .15, .1, "met"}, {serverCPU, .15, .3, "missed"},
	} {
		if got := (target{figure: c.figure, ratio: c.target}).verdict(c.ratio); got != c.want {
			t.Errorf("%s of %v against %v: %s, want %s", c.figure, c.ratio, c.target, got, c.want)
		}
	}
}

// A target for a workload or a number of callers that does not exist would never be judged.
func TestEachTargetIsMeasured(t *testing.T) {
	judged := 0
	for _, c := range cells(false) {
		judged += len(c.targets())
	}
	if judged != len(targets()) {
		t.Errorf("%d of %d targets are measured", judged, len(targets()))
	}
}

// slow is a store that answers each Get after a fixed time. Its tests run in a synctest bubble, where time is virtual, so
// they never wait for a real clock.
type slow struct {
	store
	takes time.Duration
	err   error
}

func (s slow) Get(context.Context, string) ([]byte, error) {
	time.Sleep(s.takes)
	return make([]byte, valueBytes), s.err
}

func TestFailedOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		s := &cluster{keys: defaultKeys, stores: []store{slow{takes: time.Second, err: refused}}}
		c := cell{workload{"get", get}, 1}
		if _, err := c.measure(t.Context(), s, meter{}, 3*time.Second); !errors.Is(err, refused) {
			t.Errorf("all operations fail, and so must the measurement: %v", err)
		}
		s.stores = append(s.stores, slow{takes: time.Second})
		c.callers = 2
		f, err := c.measure(t.Context(), s, meter{}, 3*time.Second)
		if err != nil || f[failures] != 4 || f[rate] != 1 { // the fourth failure comes after the window
			t.Errorf("half of the operations fail: %v, %v", f, err)
		}
	})
}

func TestWindowsDoNotRepeatKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		firstDraw := func(s *cluster) uint64 {
			var draws []uint64
			draw := func(ctx context.Context, c *caller) error {
				draws = append(draws, c.rand.Uint64())
				return get(ctx, c)
			}
			c := cell{workload{"draw", draw}, 1}
			if _, err := c.measure(t.Context(), s, meter{}, 3*time.Second); err != nil {
				t.Fatal(err)
			}
			return draws[0]
		}
		stores := []store{slow{takes: time.Second}}
		ours, theirs := &cluster{keys: defaultKeys, stores: stores}, &cluster{keys: defaultKeys, stores: stores}
		first, second := firstDraw(ours), firstDraw(ours)
		if first == second {
			t.Error("two windows of one system have the same seed")
		}
		if firstDraw(theirs) != first || firstDraw(theirs) != second {
			t.Error("the two systems have different seeds")
		}
	})
}

func TestServerWithoutTLSIsFound(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
		start := server.Start
		if encrypted {
			server.Config.Protocols.SetHTTP2(true)
			start = server.StartTLS
		}
		start()
		defer server.Close()
		c := &cluster{clients: []string{server.Listener.Addr().String()}}
		if err := c.refusesPlaintext(t.Context()); (err == nil) != encrypted {
			t.Errorf("TLS %v: %v", encrypted, err)
		}
	}
}

func TestSlowWindowsCount(t *testing.T) {
	fast, slow := figures{completed: 90, rate: 90, serverCPU: 1}, figures{completed: 20, rate: 10, serverCPU: 11}
	windows := []figures{fast, slow, fast}
	if got := fmt.Sprint(spanOf(windows, rate), spanOf(windows, serverCPU)); got != "50.0 (10.0-90.0) 2.00 (1.00-11.0)" {
		t.Errorf("200 operations in 4 s: %s", got)
	}
}

func TestStallAtTheEndOfAWindowIsMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &cluster{keys: defaultKeys, stores: []store{slow{takes: time.Second}, slow{takes: 9 * time.Second}}}
		f, err := cell{workload{"get", get}, 4}.measure(t.Context(), s, meter{}, 3*time.Second)
		if err != nil || math.Abs(f[p99]-9000) > 9 || f[rate] != 2 {
			t.Errorf("two of four callers stall: %v, %v", f, err)
		}
	})
}

func TestValuesDoNotOverlap(t *testing.T) {
	c := (&cluster{stores: []store{slow{}}}).newCaller()
	var batch []byte
	for i := range batchKeys {
		value := c.value()
		if bytes.Contains(batch, value[:16]) {
			t.Fatalf("value %d repeats bytes of an earlier one", i)
		}
		batch = append(batch, value...)
	}
}

// vanishing is a directory whose file "a" is removed after it has been listed.
type vanishing struct{ fstest.MapFS }

func (v vanishing) ReadDir(name string) ([]fs.DirEntry, error) {
	defer delete(v.MapFS, "a")
	return v.MapFS.ReadDir(name)
}

func TestRemovedFileDoesNotEndTheSearch(t *testing.T) {
	text := []byte("canary")
	openDir := func(string) fs.FS { return vanishing{fstest.MapFS{"a": {}, "b": {Data: text}}} }
	if where, err := findFile(openDir, []string{"data"}, text); where != "data/b" || err != nil {
		t.Errorf("found %q, %v", where, err)
	}
}

func (slow) Close() error { return nil }

// The shared clients may send their reads to a paused node, so their failure proves nothing.
func TestQuorumCheckAsksTheRunningNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			clients: []string{"running"}, pids: []int{0}, // one node, so that no signal is sent
			stores: []store{slow{err: context.DeadlineExceeded}},
			openAt: func(context.Context, string) (store, error) { return slow{}, nil },
		}
		if err := c.readsNeedQuorum(t.Context()); err == nil || !strings.Contains(err.Error(), "a read returned") {
			t.Errorf("the node answers without a quorum, and the check returns %v", err)
		}
	})
}
