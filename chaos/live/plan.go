package live

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/live/nemesis"
	"github.com/vipkv/vipkv/chaos/workload"
)

// Plan describes a run. The zero value is valid; Complete fills in the defaults.
type Plan struct {
	// Suite provides defaults for the rest of the plan: smoke, failover, soak or all. Default smoke.
	Suite string `yaml:"suite"`
	// Seed of the faults and of the clients' operations. 0: a random seed, which the report shows.
	Seed uint64 `yaml:"seed"`
	// Duration is the length of the fault phase. It is extended if Faults.Script needs more time. WarmUp is the time
	// under load before that phase. Recovery, final reads and checks come after it.
	Duration time.Duration `yaml:"duration"`
	WarmUp   time.Duration `yaml:"warm-up"`
	// Workloads are names from package workload.
	Workloads []string `yaml:"workloads"`
	// Rate is the number of workload operations per second, for all clients together. Operations start on a schedule,
	// even when answers are slow. The probes' writes are not counted.
	Rate float64 `yaml:"rate"`
	// Ranges is the number of probes. A probe measures availability by writing to one key 20 times per second. The run
	// splits its tenant at each such key, so that each probe has a different range. Default 4; -1: one probe, no split.
	Ranges int `yaml:"ranges"`
	// Tenant to work in. Empty: the run creates one.
	Tenant Tenant `yaml:"tenant"`
	// Driver selects the drivers that reach the nodes.
	Driver DriverPlan `yaml:"driver"`
	// Nodes holds the variables that templates can use as {{.Vars.name}}, by node id and then by name.
	Nodes map[uint64]map[string]string `yaml:"nodes"`
	// Faults to inject.
	Faults FaultPlan `yaml:"faults"`
	// Budgets are limits that the run must stay within, by name:
	//   - gap.max: the longest time without an acknowledged write of a probe (a duration).
	//   - gap.FAULT.max: the same, but only during and shortly after the faults named FAULT.
	//   - recovery.max: the longest time from an undo until the cluster is healthy (a duration).
	//   - errors.max: the share of the probes' writes that are not acknowledged (a percentage).
	//   - ops.min: the minimum number of acknowledged workload operations.
	Budgets map[string]string `yaml:"budgets"`
	// StopIf is the condition that ends the run early.
	StopIf StopIf `yaml:"stop-if"`
	// AllowQuorumLoss permits faults that leave a range without a quorum.
	AllowQuorumLoss bool `yaml:"allow-quorum-loss"`
}

// Tenant is an existing, empty tenant.
type Tenant struct {
	Name       string `yaml:"name"`
	Credential string `yaml:"credential"`
}

// DriverPlan selects drivers. If several support a fault, the first in the order of the fields injects it.
type DriverPlan struct {
	Processes *Processes `yaml:"processes"`
	Exec      *Exec      `yaml:"exec"`
	SSH       *Exec      `yaml:"ssh"` // Wrapper defaults to ssh with the node's host
}

// FaultPlan lists faults at fixed times (Script), describes random faults (Swarm), or both.
type FaultPlan struct {
	Swarm  *Swarm `yaml:"swarm"`
	Script []Step `yaml:"script"`
}

// Swarm describes a sequence of random faults.
type Swarm struct {
	Every time.Duration `yaml:"every"` // mean time from the end of one fault to the next
	Hold  time.Duration `yaml:"hold"`  // mean duration of a fault
	Allow []string      `yaml:"allow"` // names; empty: all supported faults that lose no data
	// Targets defaults to one, leader and placement. A fault that supports none of the Targets gets its default target.
	Targets []string `yaml:"targets"` // see nemesis.ParseTarget
}

// Step is one fault of a script.
type Step struct {
	At     time.Duration `yaml:"at"` // start time, counted from the end of the warm-up
	Fault  string        `yaml:"fault"`
	Target string        `yaml:"target"` // see nemesis.ParseTarget; default: the fault's first one
	Hold   time.Duration `yaml:"hold"`   // how long the fault lasts; default 8 s
}

// StopIf is the condition that ends a run early: too many of the probes' recent writes were not acknowledged.
type StopIf struct {
	Errors string        `yaml:"errors"` // percentage of writes that ends the run; empty: never
	For    time.Duration `yaml:"for"`    // length of the sliding window; default 30 s
}

// Suites lists the suites.
func Suites() []string { return []string{"smoke", "failover", "soak", "all"} }

const (
	holdMax     = 10 * time.Minute // longest duration of a fault
	durationMax = 7 * 24 * time.Hour
	probeRate   = 20 // writes per second of each probe
	rangesMax   = 64 // maximum of Plan.Ranges
)

// applySuite fills in the defaults of the plan's suite.
func (p *Plan) applySuite() error {
	swarm := Swarm{Every: 12 * time.Second, Hold: 4 * time.Second}
	duration := 100 * time.Second // default for a swarm; a script's duration comes from its steps
	switch p.Suite {
	case "", "smoke":
		p.Suite = "smoke"
	case "failover":
		p.Rate = cmp.Or(p.Rate, 50)
	case "soak":
		duration = time.Hour
		swarm = Swarm{Every: 30 * time.Second, Hold: 8 * time.Second}
	case "all":
		if len(p.Workloads) == 0 {
			p.Workloads = workload.Names()
		}
	default:
		return fmt.Errorf("unknown suite %q: choose one of %s", p.Suite, strings.Join(Suites(), ", "))
	}
	noFaults := p.Faults.Swarm == nil && len(p.Faults.Script) == 0
	if noFaults && (p.Suite == "smoke" || p.Suite == "soak") {
		p.Faults.Swarm = &Swarm{}
	}
	if s := p.Faults.Swarm; s != nil {
		s.Every, s.Hold = cmp.Or(s.Every, swarm.Every), cmp.Or(s.Hold, swarm.Hold)
		p.Duration = cmp.Or(p.Duration, duration)
		if len(s.Targets) == 0 {
			s.Targets = []string{"one", "leader", "placement"}
		}
	}
	return nil
}

// Complete returns a copy of the plan with defaults filled in and validated. It does not modify p.
func (p Plan) Complete() (Plan, error) {
	if s := p.Faults.Swarm; s != nil {
		p.Faults.Swarm = new(*s)
	}
	if err := p.applySuite(); err != nil {
		return p, err
	}
	p.WarmUp = cmp.Or(p.WarmUp, 5*time.Second)
	p.Rate, p.Ranges = cmp.Or(p.Rate, 100), cmp.Or(p.Ranges, 4)
	if len(p.Workloads) == 0 {
		p.Workloads = []string{"register", "set", "counter", "streams"}
	}
	if p.StopIf.Errors != "" {
		p.StopIf.For = cmp.Or(p.StopIf.For, 30*time.Second)
	}
	_, budgetErr := (&measurements{}).judge(p.Budgets)
	_, stopErr := p.stopThreshold()
	return p, cmp.Or(
		p.checkSizes(), p.checkWorkloads(), p.checkFaults(), p.checkDrivers(), budgetErr, stopErr)
}

func (p *Plan) checkSizes() error {
	switch {
	case p.Duration < 0 || p.Duration > durationMax:
		return fmt.Errorf("duration %v is not between 0 and %v", p.Duration, durationMax)
	case p.WarmUp < 0 || p.WarmUp > time.Hour:
		return fmt.Errorf("warm-up %v is not between 0 and 1h", p.WarmUp)
	case p.Rate < 1 || p.Rate > 1e6:
		return fmt.Errorf("rate %v is not between 1 and 1000000", p.Rate)
	case p.Ranges < -1 || p.Ranges > rangesMax:
		return fmt.Errorf("ranges: %d is not between -1 and %d", p.Ranges, rangesMax)
	case p.StopIf.For < 0 || p.StopIf.For > time.Hour:
		return fmt.Errorf("stop-if: for: %v is not between 0 and 1h", p.StopIf.For)
	case (p.Tenant.Name == "") != (p.Tenant.Credential == ""):
		return fmt.Errorf("tenant: give its name and its credential, or neither")
	}
	return nil
}

func (p *Plan) checkWorkloads() error {
	for i, name := range p.Workloads {
		if slices.Contains(p.Workloads[:i], name) {
			return fmt.Errorf("workload %s is named twice", name)
		}
	}
	_, err := workload.NewAll(p.Workloads, workload.Options{})
	return err
}

func (p *Plan) checkFaults() error {
	for i, s := range p.Faults.Script {
		if _, err := s.parse(); err != nil {
			return fmt.Errorf("step %d of the script: %w", i+1, err)
		}
	}
	s := p.Faults.Swarm
	switch {
	case s == nil:
		return nil
	case s.Every < time.Second:
		return fmt.Errorf("swarm: every is %v; it must be at least 1s", s.Every)
	case s.Hold <= 0 || s.Hold > holdMax/2:
		return fmt.Errorf("swarm: hold %v is not between 0 and %v", s.Hold, holdMax/2)
	}
	for _, name := range s.Allow {
		if _, err := findFault(name); err != nil {
			return fmt.Errorf("swarm: %w", err)
		}
	}
	for _, t := range s.Targets {
		if _, err := nemesis.ParseTarget(t); err != nil {
			return fmt.Errorf("swarm: %w", err)
		}
	}
	return nil
}

// findFault returns the fault with this name. It refuses an alias, with an error that gives the proper name.
func findFault(name string) (nemesis.Fault, error) {
	f, ok := nemesis.Find(name)
	if !ok {
		return f, fmt.Errorf("unknown fault %q: vipkv chaos faults lists them", name)
	}
	if f.Name != name {
		return f, fmt.Errorf("fault %q is an alias: use the name %s", name, f.Name)
	}
	return f, nil
}

func (p *Plan) checkDrivers() error {
	vars := map[string]string{}
	for _, v := range p.Nodes {
		maps.Copy(vars, v)
	}
	for _, d := range p.drivers() {
		if d, ok := d.(*Exec); ok {
			if err := d.validate(vars); err != nil {
				return fmt.Errorf("driver %s: %w", d.Name(), err)
			}
		}
	}
	return nil
}

// drivers returns the drivers of the plan.
func (p *Plan) drivers() (out []Driver) {
	if d := p.Driver.Processes; d != nil {
		out = append(out, d)
	}
	if d := p.Driver.Exec; d != nil {
		out = append(out, d)
	}
	if d := p.Driver.SSH; d != nil {
		if len(d.Wrapper) == 0 {
			d = &Exec{d.Faults, []string{"ssh", "-oBatchMode=yes", "-oConnectTimeout=5", "{{.Host}}"}}
		}
		out = append(out, d)
	}
	return out
}
