package proc_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

// proberVariable makes the test binary a prober. It holds a credential and endpoints, separated by spaces.
const proberVariable = "VIPKV_TEST_PROBER"

// probe is the way in which the quiet tenant of TestNeighbour writes.
type probe struct {
	name string
	measure.Load
}

// probes returns both probes. One caller sends few calls during a stall, so its p99 is the more lenient.
func probes() []probe {
	return []probe{{"one caller", measure.Load{Callers: 1}}, {"four callers", measure.Load{Callers: 4, Pause: 10 * time.Millisecond}}}
}

// probed is the result of a prober's window.
type probed struct {
	Failed int
	Micros *hdrhistogram.Snapshot
}

// runProber writes small values. Each measure.Load in its input ends the last window, whose result the prober prints, and begins
// the next. A call belongs to the window in which it began.
func runProber(arguments []string) error {
	ctx := context.Background()
	cl, err := client.Open(ctx, client.Options{Credential: arguments[0], Endpoints: arguments[1:]})
	if err != nil {
		return err
	}
	put := func(ctx context.Context, _ measure.Call) error {
		_, err := cl.Put(ctx, fmt.Appendf(nil, "bench/%09d", rand.IntN(100_000)), make([]byte, 256), client.PutOptions{})
		return err
	}
	var load, next measure.Load
	for in := json.NewDecoder(os.Stdin); err == nil; load = next {
		puts := load.During(ctx, put, func() { err = in.Decode(&next) })
		result := probed{Failed: puts.Calls - puts.Served}
		if puts.Micros != nil {
			result.Micros = puts.Micros.Export()
		}
		err = errors.Join(err, json.NewEncoder(os.Stdout).Encode(result))
	}
	return err
}

// prober controls a process that runs runProber. It is a process of its own, because one that runs a load is slow itself.
type prober struct {
	t   *testing.T
	in  io.Writer
	out *json.Decoder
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
	return &prober{t, in, json.NewDecoder(out)}
}

// next begins a window of a probe, and returns the latencies of the window before. The zero probe does nothing.
func (p *prober) next(kind probe) (puts measure.Tally) {
	p.t.Helper()
	var result probed
	must(p.t, json.NewEncoder(p.in).Encode(kind.Load))
	if must(p.t, p.out.Decode(&result)); result.Failed > 0 {
		p.t.Errorf("%d calls of the quiet tenant failed", result.Failed)
	}
	if result.Micros != nil {
		puts.Micros = hdrhistogram.Import(result.Micros)
	}
	return puts
}
