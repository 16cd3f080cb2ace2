package soak_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/seedtest"
	"github.com/vipkv/vipkv/chaos/suite/soak"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
)

const (
	window      = 40 * time.Second // of one load; its history is judged and then discarded
	sampleEvery = 2 * time.Second
	pace        = 250 * time.Millisecond
	writesMin   = 100 // minimum of acknowledged writes in a window
	// A process is judged if it has at least this many samples.
	samplesMin = 25
	harnessMax = 1 << 30 // limit for this program's own heap, in bytes
	// patience is how much longer a slow machine may take.
	patience = 3 * time.Minute
)

// hours is written once, before the first test.
var hours = flag.Float64("hours", 0, "how long TestSoak runs; 0: not at all")

// run is the state of a soak run. One goroutine uses all of it except the load.
type run struct {
	t       *testing.T
	c       *proc.Cluster
	r       *rand.Rand
	spared  int                  // this node is never killed, so that one process lives for the whole run
	lives   map[int]*soak.Series // by PID
	order   []*soak.Series
	paused  map[int]bool
	strikes int
	faults  map[string]int
	next    time.Time // of the next sample
}

// Three nodes run under load for hours and are killed, paused and restarted. The history of each window is judged
// separately. After its warm-up no process may grow.
func TestSoak(t *testing.T) {
	if *hours <= 0 {
		t.Skip("needs -hours=n, which make soak HOURS=n gives")
	}
	total := time.Duration(*hours * float64(time.Hour))
	s := start(t)
	t.Logf("node %d is never killed", s.spared)
	end := time.Now().Add(total)
	for n := 0; n == 0 || time.Now().Before(end) || !s.enough(total) && time.Now().Before(end.Add(patience)); n++ {
		s.window(n)
		if t.Failed() {
			break
		}
	}
	s.judge(total)
}

func start(t *testing.T) *run {
	t.Helper()
	seed := seedtest.For(t.Name())
	t.Logf("seed of the faults %d", seed)
	dir := t.TempDir()
	binary := filepath.Join(dir, "vipkv")
	must(t, proc.Build(binary))
	s := &run{t: t, r: rand.New(rand.NewPCG(seed, 1)),
		lives: map[int]*soak.Series{}, paused: map[int]bool{}, faults: map[string]int{}}
	var err error
	s.c, err = proc.New(t.Context(), proc.Options{Binary: binary, Dir: dir,
		Set: []string{"cache-bytes=16777216", "split-bytes=8388608"}})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(proc.Logs(dir))
		}
		if err := s.c.Close(); err != nil {
			t.Error(err)
		}
	})
	s.spared = 1 + s.r.IntN(s.c.Len())
	return s
}

// window runs one load with faults, from its start to its verdict.
func (s *run) window(n int) {
	t := s.t
	l, err := live.StartSession(t.Context(), live.SessionConfig{
		Name: "soak", Tenant: s.c.Tenant, Timeout: patience, Load: load.Config{Pace: pace},
		Options: workload.Options{Prefix: fmt.Sprintf("window%06d/", n), Tenants: []string{"a", "b"}},
	})
	must(t, err)
	defer l.Stop()
	until := time.Now().Add(window)
	few := func() bool { return l.Since(0).Writes < writesMin }
	for time.Now().Before(until) || few() && time.Now().Before(until.Add(patience)) {
		s.wait(time.Duration(3+s.r.IntN(5)) * time.Second)
		s.strike()
	}
	must(t, s.c.WaitHealthy(t.Context(), s.c.Len()))
	verdict := l.Finish(t.Context())
	got := l.Since(0)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	t.Logf("window %d: %v; the harness holds %d MiB", n, got, m.HeapAlloc>>20)
	if got.Writes < writesMin {
		t.Errorf("too little happened for a verdict: %v", got)
	}
	if m.HeapAlloc > harnessMax {
		t.Errorf("the harness itself holds %d bytes", m.HeapAlloc)
	}
	if err := verdict.Err(); err != nil {
		t.Error(err)
	}
}

// strike injects one fault and ends it.
func (s *run) strike() {
	n := 1 + s.r.IntN(s.c.Len())
	mortal := 1 + (s.spared+s.r.IntN(s.c.Len()-1))%s.c.Len()
	down := time.Duration(1+s.r.IntN(4)) * time.Second
	s.strikes++
	switch s.strikes % 4 {
	case 1:
		n = mortal
		s.faults["kill"]++
		must(s.t, s.c.Kill(n))
		s.wait(down)
		must(s.t, s.c.Start(n))
	case 3:
		n = mortal
		s.faults["restart"]++
		must(s.t, s.c.Stop(n))
		must(s.t, s.c.Start(n))
	default:
		s.faults["pause"]++
		must(s.t, s.c.Pause(n))
		s.paused[n] = true
		s.wait(down)
		must(s.t, s.c.Resume(n))
		delete(s.paused, n)
	}
	must(s.t, s.c.WaitHealthy(s.t.Context(), s.c.Len()))
}

// wait waits for d and takes samples meanwhile.
func (s *run) wait(d time.Duration) {
	for until := time.Now().Add(d); ; {
		if now := time.Now(); !now.Before(s.next) {
			s.next = now.Add(sampleEvery)
			s.sample()
		}
		left := time.Until(until)
		if left <= 0 {
			return
		}
		time.Sleep(min(left, sampleEvery))
	}
}

func (s *run) sample() {
	for n := 1; n <= s.c.Len(); n++ {
		if !s.c.Running(n) || s.paused[n] {
			continue
		}
		pid := s.c.Process(n).PID()
		ctx, cancel := context.WithTimeout(s.t.Context(), sampleEvery)
		got, err := soak.TakeSample(ctx, s.c.HTTP(n))
		cancel()
		if err != nil {
			continue // the process is starting or ending
		}
		life := s.lives[pid]
		if life == nil {
			life = &soak.Series{Node: n, PID: pid}
			s.lives[pid], s.order = life, append(s.order, life)
		}
		life.Samples = append(life.Samples, got)
	}
}

// enough reports whether a process has lived long enough to be judged.
func (s *run) enough(total time.Duration) bool {
	return slices.ContainsFunc(s.order, func(life *soak.Series) bool {
		return len(life.Samples) >= samplesMin && life.Span() >= total/2
	})
}

// judge checks the growth of all processes that lived long enough.
func (s *run) judge(total time.Duration) {
	t := s.t
	t.Logf("faults: %v; %d lives", s.faults, len(s.order))
	if len(s.faults) < 3 && s.strikes >= 4 {
		t.Errorf("not all faults took place: %v", s.faults)
	}
	judged, longest := 0, time.Duration(0)
	for _, life := range s.order {
		if len(life.Samples) < samplesMin {
			continue
		}
		judged++
		longest = max(longest, life.Span())
		for _, b := range soak.Bounds() {
			growth, median := life.Growth(b.Of)
			t.Logf("node %d, process %d, %v: %s: median %.0f, grew by %.0f after the first third", life.Node,
				life.PID, life.Span().Round(time.Second), b.Name, median, growth)
		}
		for _, grew := range life.Judge(soak.Bounds()) {
			t.Error(grew)
		}
	}
	if judged == 0 || longest < total/2 {
		t.Errorf("%d processes lived long enough to be judged, the longest %v of %v", judged, longest, total)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
