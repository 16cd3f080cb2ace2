package lifecycle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var (
	seedFlag    = flag.Uint64("seed", 0, "play only this sequence, and print its steps")
	stepsFlag   = flag.Int("steps", 0, "end each sequence after this many steps")
	nodesFlag   = flag.Bool("node-logs", false, "with -seed: print the logs of the nodes too")
	minutesFlag = flag.Float64("minutes", 0, "begin new sequences for this long, on all processors")
	fromFlag    = flag.Uint64("from", 0, "with -minutes: the first seed (default: from the time)")
	fixedFlag   = flag.Uint64("fixed", 0, "play the seeds up to this one, and those that once found a fault, on all processors")
	logsFlag    = flag.String("logs", "", "keep the steps of each sequence in this directory")
	resultFlag  = flag.String("result", "", "in the process of a sequence: the file for its Result")
)

const (
	// sequencesMax bounds a run without -minutes, which ends as soon as it has covered everything.
	sequencesMax = 16
	// sequenceLimit bounds a sequence in real time. It needs a few seconds on an idle machine.
	sequenceLimit = 10 * time.Minute
	logTailLines  = 40
)

// TestSequences plays sequences. Without flags, it plays the seeds 1, 2, ... until each action has taken effect and each
// RPC has been called.
func TestSequences(t *testing.T) {
	if *resultFlag != "" {
		playHere(t)
		return
	}
	if *seedFlag != 0 {
		p := play(t, *seedFlag)
		t.Logf("\n%s%v", p.log, p)
		p.check(t)
		return
	}
	var sum totals
	if *minutesFlag > 0 {
		first, began := cmp.Or(*fromFlag, uint64(time.Now().Unix()%1e6)*1e3), time.Now()
		playAll(t, &sum, func(i uint64) (uint64, bool) { return first + i, time.Since(began).Minutes() < *minutesFlag })
	}
	if *fixedFlag > 0 {
		found := seedsThatFoundFaults()
		playAll(t, &sum, func(i uint64) (uint64, bool) { return i + 1, i < *fixedFlag })
		playAll(t, &sum, func(i uint64) (uint64, bool) { return found[int(i)%len(found)], int(i) < len(found) })
	}
	for seed := uint64(1); seed <= sequencesMax && !t.Failed() && len(sum.missing()) > 0; seed++ {
		if sum.add(t, play(t, seed)); seed >= 3 && len(sum.missing()) > 0 {
			t.Logf("so far, %s", sum.missing()[0])
		}
	}
	if t.Failed() && *minutesFlag == 0 {
		return
	}
	t.Logf("%v", &sum)
	if missing := sum.missing(); len(missing) > 0 {
		t.Errorf("the sequences prove too little:\n%s", strings.Join(missing, "\n"))
	}
}

// seedsThatFoundFaults leaves out those up to 40, which make lifecycle-fixed plays anyway. A new action changes the
// sequence of each seed, so a fault also needs a test or a mutant of its own.
func seedsThatFoundFaults() []uint64 {
	return []uint64{41, 46, 64, 105003, 71000004, 104105100, 112919006, 192275010, 648432001, 648432006, 649899007,
		666149007, 666149024, 667712001, 667712002, 669194024, 693874000, 706571005, 794918012, 794918027, 862493007, 903115068}
}

// playAll plays seedAt(0), seedAt(1), ... on all processors, until ok is false. It goes on after a failure, to show how often
// that happens.
func playAll(t *testing.T, sum *totals, seedAt func(i uint64) (seed uint64, ok bool)) {
	var mu sync.Mutex // guards sum
	var begun atomic.Uint64
	var players sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		players.Go(func() {
			for {
				seed, ok := seedAt(begun.Add(1) - 1)
				if !ok {
					return
				}
				p := play(t, seed)
				mu.Lock()
				sum.add(t, p)
				mu.Unlock()
			}
		})
	}
	players.Wait()
}

// played is the outcome of a sequence's process.
type played struct {
	Result
	seed uint64
	log  string
	cpu  time.Duration
}

// play runs a sequence in a process of its own, because some libraries keep channels that only one bubble may use.
func play(t *testing.T, seed uint64, flags ...string) played {
	ctx, cancel := context.WithTimeout(t.Context(), sequenceLimit)
	defer cancel()
	resultFile := filepath.Join(t.TempDir(), "result.json")
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestSequences$", "-result="+resultFile,
		fmt.Sprint("-seed=", seed), fmt.Sprint("-steps=", *stepsFlag), fmt.Sprint("-node-logs=", *nodesFlag))
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400", "GOTRACEBACK=all") // one processor is the cheapest
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }      // prints its goroutines
	cmd.WaitDelay = 30 * time.Second
	out, err := cmd.CombinedOutput()
	p := played{seed: seed, log: string(out)}
	if cmd.ProcessState != nil {
		p.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	encoded, readErr := os.ReadFile(resultFile)
	if readErr == nil {
		readErr = json.Unmarshal(encoded, &p.Result)
	}
	if err = cmp.Or(err, readErr); err != nil && p.Failure == "" {
		p.Failure = fmt.Sprintf("its process failed: %v", err)
	}
	if *logsFlag != "" {
		err := errors.Join(os.MkdirAll(*logsFlag, 0o755), os.WriteFile(filepath.Join(*logsFlag, fmt.Sprint(seed, ".log")), out, 0o644))
		if err != nil {
			t.Error(err)
		}
	}
	return p
}

// playHere is the process that play starts.
func playHere(t *testing.T) {
	cfg := Config{Seed: *seedFlag, Steps: *stepsFlag, Dir: t.TempDir(), Log: os.Stdout}
	if *nodesFlag {
		cfg.NodeLog = os.Stdout
	}
	synctest.Test(t, func(t *testing.T) {
		encoded, err := json.Marshal(Run(t.Context(), cfg))
		if err = cmp.Or(err, os.WriteFile(*resultFlag, encoded, 0o644)); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute) // a load of keys may outlive its node, until its timeout
	})
}

func (p played) String() string {
	return fmt.Sprintf("seed %d: nodes %d, steps %d, %v of virtual time, %v of CPU", p.seed, p.Nodes, p.Steps,
		p.Virtual.Round(time.Second), p.cpu.Round(100*time.Millisecond))
}

// check fails the test if the sequence has failed.
func (p played) check(t *testing.T) {
	if p.Failure == "" {
		return
	}
	steps, crash, _ := strings.Cut(p.log, "\npanic: ")
	lines := strings.Split(strings.TrimSpace(steps), "\n")
	t.Errorf("seed %d fails in step %d: %s\nits last steps:\n%s\n%s\nreplay: make lifecycle SEED=%[1]d", p.seed, p.Steps,
		p.Failure, strings.Join(lines[max(len(lines)-logTailLines, 0):], "\n"), crash[:min(len(crash), 64<<10)])
}

// totals sums up sequences.
type totals struct {
	sequences, steps      int
	drawn, effects, calls counts
	tables                bool
}

type counts map[string]int

func (c *counts) add(other map[string]int) {
	if *c == nil {
		*c = counts{}
	}
	for name, n := range other {
		(*c)[name] += n
	}
}

func (s *totals) add(t *testing.T, p played) {
	t.Log(p)
	p.check(t)
	s.sequences, s.steps = s.sequences+1, s.steps+p.Steps
	s.drawn.add(p.Drawn)
	s.effects.add(p.Effects)
	s.calls.add(p.Calls)
	s.tables = s.tables || p.Tables
}

// missing lists the actions that never took effect, and the RPCs that were neither called nor excused.
func (s *totals) missing() (missing []string) {
	for _, a := range actions() {
		if s.effects[a.name] == 0 {
			missing = append(missing, fmt.Sprintf("the action %q never took effect", a.name))
		}
	}
	for _, rpc := range publicRPCs() {
		if _, excused := notDrawn()[rpc]; !excused && s.calls[rpc] == 0 {
			missing = append(missing, "no action has called "+rpc+": add one, or give a reason in notDrawn")
		}
	}
	if !s.tables {
		missing = append(missing, "no load has bypassed the log")
	}
	return missing
}

func (s *totals) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d sequences, %d steps\n%-20s %8s %12s\n", s.sequences, s.steps, "action", "drawn", "took effect")
	for _, a := range actions() {
		fmt.Fprintf(&b, "%-20s %8d %12d\n", a.name, s.drawn[a.name], s.effects[a.name])
	}
	return b.String()
}
