package proc_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

// proberVariable makes the test binary a prober. It holds a credential and endpoints, separated by spaces.
const proberVariable = "VIPKV_TEST_PROBER"

// probe is the way in which the quiet tenant of TestNeighbour writes.
type probe struct {
	name    string
	callers int
	pause   time.Duration
}

// probes returns both probes. One caller sends few calls during a stall, so its p99 is the more lenient.
func probes() []probe {
	return []probe{{"one caller", 1, 0}, {"four callers", 4, 10 * time.Millisecond}}
}

// runProber writes small values. Each line of its input has a number of callers and their pause in nanoseconds. It ends the
// last window, whose p99 and failed calls the prober prints, and begins the next. A call belongs to the window in which it began.
func runProber(arguments []string) error {
	ctx := context.Background()
	cl, err := client.Open(ctx, client.Options{Credential: arguments[0], Endpoints: arguments[1:]})
	if err != nil {
		return err
	}
	end := func() (time.Duration, int) { return 0, 0 }
	for in := bufio.NewReader(os.Stdin); ; {
		var p probe
		if _, err := fmt.Fscanln(in, &p.callers, &p.pause); err != nil {
			return err
		}
		p99, failed := end()
		end = p.begin(ctx, cl)
		if _, err := fmt.Println(int64(p99), failed); err != nil {
			return err
		}
	}
}

// begin starts the probe's callers. The returned function ends them.
func (p probe) begin(ctx context.Context, cl *client.Client) (end func() (p99 time.Duration, failed int)) {
	window, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	var mu sync.Mutex
	var took []time.Duration
	failed, value := 0, make([]byte, 256)
	for range p.callers {
		callers.Go(func() {
			for ; window.Err() == nil; time.Sleep(p.pause) {
				began := time.Now()
				_, err := cl.Put(ctx, fmt.Appendf(nil, "bench/%09d", rand.IntN(100_000)), value, client.PutOptions{})
				mu.Lock()
				if took = append(took, time.Since(began)); err != nil {
					failed++
				}
				mu.Unlock()
			}
		})
	}
	return func() (time.Duration, int) {
		stop()
		if callers.Wait(); len(took) == 0 {
			return 0, 0
		}
		slices.Sort(took)
		return took[len(took)*99/100], failed
	}
}

// prober controls a process that runs runProber. It is a process of its own, because one that runs a load is slow itself.
type prober struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

func newProber(t *testing.T, c *proc.Cluster, credential string) *prober {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), proberVariable+"="+credential+" "+strings.Join(c.Endpoints(), " "))
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	must(t, errors.Join(inErr, outErr, cmd.Start()))
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills it
	return &prober{t, in, bufio.NewReader(out)}
}

// next begins a window of a probe, and returns the p99 of the window before. The zero probe does nothing.
func (p *prober) next(kind probe) (p99 time.Duration) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.in, kind.callers, int64(kind.pause))
	must(p.t, err)
	var failed int
	_, err = fmt.Fscanln(p.out, &p99, &failed)
	if must(p.t, err); failed > 0 {
		p.t.Errorf("%d calls of the quiet tenant failed", failed)
	}
	return p99
}
