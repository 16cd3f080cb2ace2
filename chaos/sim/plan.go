package sim

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/fault"
)

// Entry is one fault of a plan. Each entry has its own seed, so removing an entry from a plan does not change the
// random draws of the other entries.
type Entry struct {
	At    int64  // ns since the start
	Class string // name of a faultClass, or crashPointClass
	Seed  uint64
	// Point identifies the call of nemesis.crashPoint after which a store crashes, in the form event/store/n for the
	// nth such call. It is empty for other faults.
	Point string
}

func (e *Entry) String() string {
	return strings.TrimSpace(fmt.Sprintf("fault %d %s %016x %s", e.At, e.Class, e.Seed, e.Point))
}

// crashPointClass is the class of the crashes that nemesis.crashPoint makes.
const crashPointClass = "moment"

// drawPlan draws the faults of a run.
func drawPlan(k *kernel, o *Options) (plan []Entry) {
	r := k.rng("plan", 0)
	var weighted []string // each enabled class, as many times as its weight
	for _, f := range faultClasses() {
		if slices.Contains(o.Faults, f.name) {
			weighted = append(weighted, slices.Repeat([]string{f.name}, f.weight)...)
		}
	}
	if len(weighted) == 0 {
		return nil
	}
	for at := 3 * sec; at < o.Duration; at += between(r, o.FaultGap/4, 2*o.FaultGap) {
		plan = append(plan, Entry{At: at, Class: oneOf(r, weighted...), Seed: r.Uint64()})
	}
	return plan
}

// WritePlan writes a plan in the form that ReadPlan reads: the comment, the seed, a few options, and the faults.
func WritePlan(w io.Writer, o *Options, plan []Entry, comment string) error {
	b := bufio.NewWriter(w)
	for _, line := range strings.Split(strings.TrimSpace(comment), "\n") {
		fmt.Fprintf(b, "# %s\n", line)
	}
	fmt.Fprintf(b, "seed %d\nduration %d\nclients %d\n", o.Seed, o.Duration, o.Upper.Clients)
	if gap := o.Upper.MergeGapNS; gap != 0 {
		fmt.Fprintf(b, "merges %d\n", gap)
	}
	if o.Zones != 0 {
		fmt.Fprintf(b, "zones %d\n", o.Zones)
	}
	for _, w := range o.Upper.Workloads {
		fmt.Fprintf(b, "workload %s\n", w)
	}
	for _, q := range o.Quirks {
		fmt.Fprintf(b, "quirk %s\n", q)
	}
	for i := range plan {
		fmt.Fprintln(b, plan[i].String())
	}
	return b.Flush()
}

// ReadPlan reads a plan and returns the options of its seed, changed as the plan says.
func ReadPlan(r io.Reader) (o Options, err error) {
	lines := bufio.NewScanner(r)
	for n := 1; lines.Scan(); n++ {
		if err := o.parsePlanLine(strings.TrimSpace(lines.Text())); err != nil {
			return o, fmt.Errorf("line %d: %q: %w", n, lines.Text(), err)
		}
	}
	return o, lines.Err()
}

func (o *Options) parsePlanLine(line string) error {
	scan := func(format string, to ...any) bool {
		_, err := fmt.Sscanf(line, format, to...)
		return err == nil
	}
	var e Entry
	var name string
	switch {
	case line == "" || line[0] == '#':
	case scan("seed %d", &o.Seed):
		*o = DrawOptions(o.Seed)
		o.Planned, o.Quirks, o.Upper.Workloads, o.Upper.MergeGapNS, o.Zones = true, nil, nil, 0, 0
	case !o.Planned:
		return errors.New("the line with the seed must come first")
	case scan("duration %d", &o.Duration), scan("clients %d", &o.Upper.Clients),
		scan("merges %d", &o.Upper.MergeGapNS), scan("zones %d", &o.Zones):
	case scan("quirk %s", &name):
		o.Quirks = append(o.Quirks, fault.Quirk(name))
	case scan("workload %s", &name):
		o.Upper.Workloads = append(o.Upper.Workloads, name)
	case scan("fault %d %s %x", &e.At, &e.Class, &e.Seed) && classOf(e.Class) != nil,
		scan("fault %d "+crashPointClass+" %x %s", &e.At, &e.Seed, &e.Point):
		o.Plan = append(o.Plan, e)
	default:
		return errors.New("want a duration, clients, merges, zones, a quirk, a workload, or a known fault")
	}
	return nil
}
