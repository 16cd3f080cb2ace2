//go:build linux

package isolation_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/vipkv/vipkv/chaos/measure"
)

// callersVariable makes the test binary run serveCallers.
const callersVariable = "VIPKV_TEST_CALLERS"

func TestMain(m *testing.M) {
	if os.Getenv(callersVariable) != "" {
		fmt.Fprintln(os.Stderr, "callers:", serveCallers(context.Background()))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// group is some tenants that do the same work.
type group struct {
	work    work
	tenants int
	callers int       // of all tenants together, which wait for their answers
	rate    float64   // instead of callers: the calls a second, at random moments
	shares  []float64 // for mixedPuts: the proportions in which the first tenants make these calls
	weight  uint32    // of each tenant; 0: the default
	quota   uint64    // of each tenant, in units a second; 0: none
	nice    bool      // its process leaves the CPU to the other clients, whose latency is measured
}

// assignment is the first input of serveCallers.
type assignment struct {
	Work                   work
	Endpoints, Credentials []string
}

// order is each further input of serveCallers.
type order struct {
	measure.Load
	Shares []float64 // see group.shares
}

// encodedTally is a measure.Tally as JSON. Its own fields hide those that JSON cannot carry.
type encodedTally struct {
	measure.Tally
	Err    string
	Micros *hdrhistogram.Snapshot
}

// serveCallers prepares an assignment. Each order in its input then ends the last window, whose result it prints, and
// begins the next. A call belongs to the window in which it began.
func serveCallers(ctx context.Context) error {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var a assignment
	if err := in.Decode(&a); err != nil {
		return err
	}
	var load order
	op, err := a.prepare(ctx, &load.Shares)
	for err == nil {
		var next order
		tally := load.During(ctx, op, func() { err = in.Decode(&next) })
		result := encodedTally{Tally: tally}
		if tally.Err != nil {
			result.Err = tally.Err.Error()
		}
		if tally.Micros != nil {
			result.Micros = tally.Micros.Export()
		}
		load, err = next, errors.Join(err, out.Encode(result))
	}
	return err
}

// callers controls a process that runs serveCallers. A process with a load is slow itself, so each group has its own.
type callers struct {
	t     *testing.T
	group group
	in    *json.Encoder
	out   *json.Decoder
}

func (c *cluster) startGroup(g group) *callers { return c.startCallers(g, c.newTenants(g, g.tenants)) }

// startCallers returns when the process has written the data that its work needs.
func (c *cluster) startCallers(g group, credentials []string) *callers {
	self, err := os.Executable()
	must(c.t, err)
	line := slices.Concat(c.pinClients, []string{self})
	if g.nice {
		line = append([]string{"nice"}, line...)
	}
	cmd := exec.CommandContext(c.t.Context(), line[0], line[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), callersVariable+"=1"), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	must(c.t, errors.Join(inErr, outErr, cmd.Start()))
	c.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills it
	p := &callers{c.t, g, json.NewEncoder(in), json.NewDecoder(out)}
	must(c.t, p.in.Encode(assignment{g.work, c.Endpoints(), credentials}))
	p.end()
	return p
}

// run measures one window, after the load has settled.
func (p *callers) run(d time.Duration) measure.Tally {
	p.begin(settle)
	time.Sleep(settle + d)
	return p.end()
}

// begin starts a window, and returns the result of the one before.
func (p *callers) begin(warmUp time.Duration) measure.Tally {
	return p.switchTo(measure.Load{Callers: p.group.callers, Rate: p.group.rate, Random: true, WarmUp: warmUp})
}

func (p *callers) end() measure.Tally { return p.switchTo(measure.Load{}) }

func (p *callers) switchTo(next measure.Load) measure.Tally {
	var result encodedTally
	must(p.t, p.in.Encode(order{next, p.group.shares}))
	must(p.t, p.out.Decode(&result))
	tally := result.Tally
	if result.Err != "" {
		tally.Err = errors.New(result.Err)
	}
	if result.Micros != nil {
		tally.Micros = hdrhistogram.Import(result.Micros)
	}
	return tally
}
