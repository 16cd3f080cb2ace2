package live

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/live/nemesis"
)

// planned is one fault of the schedule.
type planned struct {
	Step
	fault  nemesis.Fault
	target nemesis.Target
	driver Driver // the driver that injects the fault
	seed   uint64 // seed of this fault's random choices, such as its nodes
}

// rand returns a new source of the fault's random choices. A dry run and a real run draw the same numbers from it.
func (s *planned) rand() *rand.Rand { return rand.New(rand.NewPCG(s.seed, 2)) }

func (s *planned) String() string {
	return fmt.Sprintf("%7s  %-15s at %-12s for %-6v by %s",
		s.At.Round(100*time.Millisecond), s.fault.Name, s.Target, s.Hold.Round(100*time.Millisecond),
		s.driver.Name())
}

const (
	failoverTrials = 3                // injections of each fault in the suite "failover"
	stepEvery      = 20 * time.Second // time between faults in the suites "failover" and "all"
	stepHold       = 8 * time.Second  // default duration of a fault in a script
)

// schedule returns all faults of a run, ordered by time, and extends p.Duration to cover them. The result depends only
// on the plan, its seed and the drivers.
func (p *Plan) schedule(drivers []Driver) ([]planned, error) {
	script := p.Faults.Script
	if len(script) == 0 && p.Faults.Swarm == nil {
		script = p.suiteScript(drivers)
	}
	r := rand.New(rand.NewPCG(p.Seed, 1))
	if p.Faults.Swarm != nil {
		drawn, err := p.swarm(r, drivers)
		if err != nil {
			return nil, err
		}
		script = slices.Concat(script, drawn)
	}
	var out []planned
	for _, s := range script {
		step, err := s.parse()
		if err != nil {
			return nil, err
		}
		if step.driver = driverFor(s.Fault, drivers); step.driver == nil {
			return nil, fmt.Errorf("no driver of the plan injects %s", s.Fault)
		}
		out = append(out, step)
	}
	slices.SortStableFunc(out, func(a, b planned) int { return int(a.At - b.At) })
	for i := range out {
		out[i].seed = r.Uint64()
		p.Duration = max(p.Duration, out[i].At+out[i].Hold+time.Second)
	}
	return out, nil
}

// parse checks a step and fills in its defaults.
func (s Step) parse() (p planned, err error) {
	if p.fault, err = findFault(s.Fault); err != nil {
		return p, err
	}
	s.Target, s.Hold = cmp.Or(s.Target, string(p.fault.Targets[0])), cmp.Or(s.Hold, stepHold)
	p.Step = s
	switch p.target, err = nemesis.ParseTarget(s.Target); {
	case err != nil:
	case !slices.Contains(p.fault.Targets, p.target.Kind):
		err = fmt.Errorf("fault %s does not support the target %q", s.Fault, s.Target)
	case s.At < 0:
		err = fmt.Errorf("at is %v; it must not be negative", s.At)
	case s.Hold < 0 || s.Hold > holdMax:
		err = fmt.Errorf("hold %v is not between 0 and %v", s.Hold, holdMax)
	}
	return p, err
}

// driverFor returns the first driver that supports a fault, or nil.
func driverFor(fault string, drivers []Driver) Driver {
	if i := slices.IndexFunc(drivers, func(d Driver) bool { return d.Can(fault) }); i >= 0 {
		return drivers[i]
	}
	return nil
}

// suiteScript returns the script for a plan that lists no faults. The suite "failover" injects each fault several times
// at the leader; the suite "all" injects each fault at several targets. The script leaves out faults that lose data,
// and faults that no driver supports.
func (p *Plan) suiteScript(drivers []Driver) (steps []Step) {
	for _, f := range nemesis.Faults() {
		var targets []nemesis.Kind
		switch canHitLeader := slices.Contains(f.Targets, nemesis.Leader); {
		case driverFor(f.Name, drivers) == nil || f.LosesData:
		case p.Suite == "failover" && canHitLeader:
			targets = slices.Repeat([]nemesis.Kind{nemesis.Leader}, failoverTrials)
		case p.Suite == "failover" && f.Name == "transfer-leader":
			targets = slices.Repeat(f.Targets, failoverTrials)
		case p.Suite == "all" && canHitLeader:
			targets = []nemesis.Kind{nemesis.One, nemesis.Leader, nemesis.Placement}
		case p.Suite == "all":
			targets = f.Targets[:1]
		}
		for _, t := range targets {
			at := time.Duration(len(steps)) * stepEvery
			steps = append(steps, Step{At: at, Fault: f.Name, Target: string(t)})
		}
	}
	return steps
}

// swarm returns random faults that do not overlap in time. All end before p.Duration is over.
func (p *Plan) swarm(r *rand.Rand, drivers []Driver) (out []Step, err error) {
	s := p.Faults.Swarm
	var candidates []nemesis.Fault
	for _, f := range nemesis.Faults() {
		named := slices.Contains(s.Allow, f.Name)
		if named && driverFor(f.Name, drivers) == nil {
			return nil, fmt.Errorf("no driver of the plan injects %s", f.Name)
		}
		if named || len(s.Allow) == 0 && !f.LosesData && driverFor(f.Name, drivers) != nil {
			candidates = append(candidates, f)
			if f.RisksQuorum { // draw it four times as often: such faults find more bugs
				candidates = append(candidates, f, f, f)
			}
		}
	}
	jitter := func(d time.Duration) time.Duration { return d/2 + time.Duration(r.Int64N(int64(d))) }
	for at := jitter(s.Every) / 2; ; at += jitter(s.Every) {
		f := candidates[r.IntN(len(candidates))]
		step := Step{At: at, Fault: f.Name, Target: drawTarget(f, s.Targets, r), Hold: jitter(s.Hold)}
		if step.At+step.Hold > p.Duration {
			return out, nil
		}
		out = append(out, step)
		at += step.Hold
	}
}

// drawTarget returns a random target that is in allowed and that the fault supports. If there is none, it returns the
// fault's default target.
func drawTarget(f nemesis.Fault, allowed []string, r *rand.Rand) string {
	usable := slices.DeleteFunc(slices.Clone(allowed), func(t string) bool {
		_, err := Step{Fault: f.Name, Target: t}.parse()
		return err != nil
	})
	if len(usable) == 0 {
		return string(f.Targets[0])
	}
	return usable[r.IntN(len(usable))]
}
