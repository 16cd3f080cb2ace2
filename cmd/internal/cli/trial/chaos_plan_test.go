package trial

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/cmd/internal/cli"
)

// The example is a valid plan, and its values are the defaults.
func TestExamplePlan(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	c := newChaos(&cli.App{Out: t.Output(), Err: t.Output()})
	c.SetArgs([]string{"plan", "init", file})
	if err := c.Execute(); err != nil {
		t.Fatal(err)
	}
	p, err := loadChaosPlan(file)
	if err != nil {
		t.Fatal(err)
	}
	if p, err = p.Complete(); err != nil {
		t.Fatal(err)
	}
	plain, err := live.Plan{}.Complete()
	if err != nil {
		t.Fatal(err)
	}
	if p.Suite != plain.Suite || p.Rate != plain.Rate || p.Duration != 100_000_000_000 ||
		p.Faults.Swarm.Every != 12_000_000_000 || strings.Join(p.Workloads, " ") != strings.Join(plain.Workloads, " ") ||
		p.Ranges != plain.Ranges || p.WarmUp != plain.WarmUp || p.Driver.Processes == nil {
		t.Errorf("the example says %+v, a plan that says nothing means %+v", p, plain)
	}
	// The commented parts are valid, too.
	var uncommented []string
	in := false
	for _, l := range strings.Split(examplePlan, "\n") {
		in = l != "" && (in || l == "  # exec:" || l == "  # ssh:")
		if in {
			l = strings.Replace(l, "  # ", "  ", 1)
		}
		uncommented = append(uncommented, l)
	}
	var whole live.Plan
	if err := decodePlan([]byte(strings.Join(uncommented, "\n")), &whole); err != nil {
		t.Fatal(err)
	}
	if whole.Driver.Exec == nil || whole.Driver.SSH == nil || len(whole.Driver.Exec.Faults) != 2 {
		t.Errorf("%+v", whole.Driver)
	}
}
