package live

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/nemesis"
	"github.com/vipkv/vipkv/chaos/workload"
)

// Plan describes a run. The zero value is valid; Complete fills in the defaults.
type Plan struct {
	// Suite provides defaults for the rest of the plan: smoke, failover, soak or all. Default smoke.
	Suite string `yaml:"suite"`
	// Seed of the faults and of the clients' operations. 0: a random one, which the report shows.
	Seed uint64 `yaml:"seed"`
	// Duration of the fault phase, extended to the length of the script if necessary. WarmUp comes before it; healing,
	// final reads and checks come after it.
	Duration time.Duration `yaml:"duration"`
	WarmUp   time.Duration `yaml:"warm-up"`
	// Workloads are names from package workload.
	Workloads []string `yaml:"workloads"`
	// Rate is the number of workload operations per second of all clients together, in an open loop. In addition,
	// probes measure availability by writing to each of the run's ranges 20 times per second.
	Rate float64 `yaml:"rate"`
	// Ranges is how many ranges the run's keys are split into before it begins. Default 4; -1: no split.
	Ranges int `yaml:"ranges"`
	// Tenant to work in. Empty: the run creates one.
	Tenant Tenant `yaml:"tenant"`
	// Driver selects the drivers that reach the nodes.
	Driver DriverPlan `yaml:"driver"`
	// Nodes holds template variables of single nodes, by node id.
	Nodes map[uint64]map[string]string `yaml:"nodes"`
	// Faults to inject.
	Faults FaultPlan `yaml:"faults"`
	// Budgets are limits that the run must keep: gap.max, gap.FAULT.max, recovery.max (times), errors.max (a
	// percentage), ops.min.
	Budgets map[string]string `yaml:"budgets"`
	// StopIf is the condition that ends the run early.
	StopIf StopIf `yaml:"stop-if"`
	// AllowQuorumLoss permits faults that take a range's majority away.
	AllowQuorumLoss bool `yaml:"allow-quorum-loss"`
}

// Tenant is an existing, empty tenant.
type Tenant struct {
	Name       string `yaml:"name"`
	Credential string `yaml:"credential"`
}

// DriverPlan selects drivers. The first one that supports a fault injects it, in the order of the fields.
type DriverPlan struct {
	Processes *ProcessesPlan `yaml:"processes"`
	Exec      *ExecPlan      `yaml:"exec"`
	SSH       *SSHPlan       `yaml:"ssh"`
}

// ProcessesPlan configures Processes.
type ProcessesPlan struct {
	Start map[string]string `yaml:"start"` // by node id; "default" is for all other nodes
}

// ExecPlan configures Exec.
type ExecPlan struct {
	Faults map[string]Template `yaml:"faults"`
}

// SSHPlan configures Exec over ssh.
type SSHPlan struct {
	// Command is the ssh command with options and host, as a list of words. Each is a template.
	Command []string            `yaml:"command"`
	Faults  map[string]Template `yaml:"faults"`
}

// FaultPlan lists faults at fixed times (Script), describes random faults (Swarm), or both.
type FaultPlan struct {
	Swarm  *Swarm `yaml:"swarm"`
	Script []Step `yaml:"script"`
}

// Swarm draws random faults.
type Swarm struct {
	Every   time.Duration `yaml:"every"` // mean time from the end of one fault to the next
	Hold    time.Duration `yaml:"hold"`  // mean duration of a fault
	Allow   []string      `yaml:"allow"` // fault names; empty: all supported ones that lose no data
	Targets []string      `yaml:"targets"`
}

// Step is one fault of a script.
type Step struct {
	At     time.Duration `yaml:"at"` // start time, counted from the end of the warm-up
	Fault  string        `yaml:"fault"`
	Target string        `yaml:"target"`
	Hold   time.Duration `yaml:"hold"`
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
	probeRate   = 20 // writes a second for each range
	probesMax   = 64 // maximum of Plan.Ranges
)

// suite fills in the defaults of the plan's suite.
func (p *Plan) suite() error {
	swarm := Swarm{Every: 12 * time.Second, Hold: 4 * time.Second}
	duration := time.Duration(0) // default for a swarm; a script's duration comes from its steps
	switch p.Suite {
	case "", "smoke":
		p.Suite = "smoke"
		duration = 100 * time.Second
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
	if p.Suite == "smoke" || p.Suite == "soak" {
		if p.Faults.Swarm == nil && len(p.Faults.Script) == 0 {
			p.Faults.Swarm = &Swarm{}
		}
	}
	if s := p.Faults.Swarm; s != nil {
		s.Every, s.Hold = cmp.Or(s.Every, swarm.Every), cmp.Or(s.Hold, swarm.Hold)
		p.Duration = cmp.Or(p.Duration, duration, 100*time.Second)
		if len(s.Targets) == 0 {
			s.Targets = []string{"one", "leader", "placement"}
		}
	}
	return nil
}

// Complete returns a copy of the plan with defaults filled in and validated. It does not modify p.
func (p Plan) Complete() (Plan, error) {
	if s := p.Faults.Swarm; s != nil {
		own := *s
		p.Faults.Swarm = &own
	}
	if err := p.suite(); err != nil {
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
	checks := []func() error{p.checkSizes, p.checkWorkloads, p.checkFaults, p.checkDrivers}
	for _, check := range checks {
		if err := check(); err != nil {
			return p, err
		}
	}
	if _, err := p.budgets(); err != nil {
		return p, err
	}
	_, err := p.stopShare()
	return p, err
}

func (p *Plan) checkSizes() error {
	switch {
	case p.Duration < 0 || p.Duration > durationMax || p.WarmUp < 0 || p.WarmUp > time.Hour:
		return fmt.Errorf("duration %v or warm-up %v is out of bounds", p.Duration, p.WarmUp)
	case p.Rate < 1 || p.Rate > 1e6:
		return fmt.Errorf("rate %v is out of bounds", p.Rate)
	case p.Ranges < -1 || p.Ranges > probesMax:
		return fmt.Errorf("ranges: %d is not -1 to %d", p.Ranges, probesMax)
	case p.StopIf.For < 0 || p.StopIf.For > time.Hour:
		return fmt.Errorf("stop-if: %v is out of bounds", p.StopIf.For)
	case (p.Tenant.Name == "") != (p.Tenant.Credential == ""):
		return fmt.Errorf("tenant: give its name and its credential, or neither")
	}
	return nil
}

func (p *Plan) checkWorkloads() error {
	seen := map[string]bool{}
	for _, name := range p.Workloads {
		if _, err := workload.New(name, workload.Options{}); err != nil {
			return err
		}
		if seen[name] {
			return fmt.Errorf("workload %s is named twice", name)
		}
		seen[name] = true
	}
	return nil
}

func (p *Plan) checkFaults() error {
	for i, s := range p.Faults.Script {
		where := fmt.Sprintf("step %d of the script", i+1)
		f, err := fault(s.Fault)
		if err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}
		if err := aimed(f, s.Target); err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}
		if s.At < 0 || s.Hold < 0 || s.Hold > holdMax {
			return fmt.Errorf("%s: at %v for %v is out of bounds (at most %v)", where, s.At, s.Hold, holdMax)
		}
	}
	s := p.Faults.Swarm
	if s == nil {
		return nil
	}
	if s.Every < time.Second || s.Hold <= 0 || s.Hold > holdMax/2 {
		return fmt.Errorf("swarm: every %v for %v is out of bounds", s.Every, s.Hold)
	}
	for _, name := range s.Allow {
		if _, err := fault(name); err != nil {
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

// fault finds a fault by its primary name. Aliases are refused.
func fault(name string) (nemesis.Fault, error) {
	f, ok := nemesis.Find(name)
	if !ok {
		return f, fmt.Errorf("unknown fault %q: vipkv chaos faults lists them", name)
	}
	if f.Name != name {
		return f, fmt.Errorf("fault %q is called %s here", name, f.Name)
	}
	return f, nil
}

// aimed checks that a fault supports a target. An empty target stands for the fault's default.
func aimed(f nemesis.Fault, target string) error {
	if target == "" {
		return nil
	}
	t, err := nemesis.ParseTarget(target)
	if err != nil {
		return err
	}
	if !slices.Contains(f.Targets, t.Kind) {
		return fmt.Errorf("fault %s does not support the target %q", f.Name, target)
	}
	return nil
}

func (p *Plan) checkDrivers() error {
	templates := map[string]map[string]Template{}
	if p.Driver.Exec != nil {
		templates["exec"] = p.Driver.Exec.Faults
	}
	if p.Driver.SSH != nil {
		templates["ssh"] = p.Driver.SSH.Faults
	}
	vars := map[string]string{}
	for _, v := range p.Nodes {
		maps.Copy(vars, v)
	}
	for name, faults := range templates {
		if len(faults) == 0 {
			return fmt.Errorf("driver %s: it has no faults", name)
		}
		for f := range faults {
			if _, err := fault(f); err != nil {
				return fmt.Errorf("driver %s: %w", name, err)
			}
		}
		d := Exec{Faults: faults}
		if name == "ssh" {
			d.Over = p.sshCommand()
		}
		if err := d.validate(vars); err != nil {
			return fmt.Errorf("driver %s: %w", name, err)
		}
	}
	return nil
}

func (p *Plan) sshCommand() []string {
	if len(p.Driver.SSH.Command) > 0 {
		return p.Driver.SSH.Command
	}
	return []string{"ssh", "-oBatchMode=yes", "-oConnectTimeout=5", "{{.Host}}"}
}

// drivers creates the drivers of the plan.
func (p *Plan) drivers() (out []Driver) {
	if d := p.Driver.Processes; d != nil {
		start := maps.Clone(d.Start)
		if s, ok := start["default"]; ok {
			start[""] = s
		}
		out = append(out, &Processes{Start: start})
	}
	if d := p.Driver.Exec; d != nil {
		out = append(out, &Exec{Faults: d.Faults})
	}
	if d := p.Driver.SSH; d != nil {
		out = append(out, &Exec{Faults: d.Faults, Over: p.sshCommand()})
	}
	return out
}
