package trial

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/live/nemesis"
	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/input"
)

// defaultJournal is the default for --journal. The journal is the file in which a chaos run lists the faults that it
// has yet to undo. All runs started from the same directory share it.
const defaultJournal = "vipkv-chaos.journal"

func newChaos(a *cli.App) *cobra.Command {
	return cli.NewGroup("chaos", "Test a cluster by injecting faults",
		newChaosRun(a), newChaosCheck(a), newChaosHeal(a), newChaosGuard(a), newChaosFaults(a),
		newChaosPlan(a))
}

func newChaosHeal(a *cli.App) *cobra.Command {
	var journal string
	c := &cobra.Command{
		Use: "heal", Short: "Undo the faults that an interrupted run left active",
		Long: "Undoes all faults that the journal of a run lists as active. If a fault cannot be\n" +
			"undone, the command reports it and keeps it in the journal. It is safe to run the command\n" +
			"again.",
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			err := live.Heal(c.Context(), journal, a.Out)
			switch {
			case errors.Is(err, os.ErrNotExist):
				return cli.Failf(cli.ExitNotFound, "give the journal of the run with --journal FILE", "%v", err)
			case errors.Is(err, live.ErrInUse):
				return cli.Failf(cli.ExitConflict, "stop the run with Ctrl-C; it then undoes its own faults", "%v", err)
			}
			return err
		},
	}
	c.Flags().StringVar(&journal, "journal", defaultJournal, "the journal of the run")
	return c
}

// newChaosGuard returns the hidden command for the guard process. Each run starts a guard, which undoes the faults if
// the run is killed.
func newChaosGuard(a *cli.App) *cobra.Command {
	var journal string
	c := &cobra.Command{
		Use: "guard", Short: "Undo the faults of a run when standard input ends",
		Args: cli.ArgsBetween(0, 0), Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			log := &lazyFile{path: journal + ".log"}
			return errors.Join(live.Guard(c.Context(), journal, a.In, log), log.close())
		},
	}
	c.Flags().StringVar(&journal, "journal", defaultJournal, "the journal of the run")
	return c
}

// lazyFile is a writer that creates its file at the first write. The guard logs to a lazyFile because its standard
// error is a pipe to the run's process, which may have died.
type lazyFile struct {
	path string
	f    *os.File
}

func (l *lazyFile) Write(b []byte) (n int, err error) {
	if l.f == nil {
		if l.f, err = os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
			return 0, err
		}
	}
	return l.f.Write(b)
}

func (l *lazyFile) close() error {
	if l.f == nil {
		return nil
	}
	return l.f.Close()
}

func newChaosFaults(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "faults", Short: "List the faults and the drivers that inject them", Args: cli.ArgsBetween(0, 0),
		Long: "Lists the faults that a plan of vipkv chaos run can use.\n\n" +
			"A driver is a way to inject faults into nodes. DRIVER shows the driver that supports the\n" +
			"fault without further configuration. The drivers exec and ssh support any fault for which\n" +
			"the plan has commands.\n\n" +
			"If AIMED AT shows \"nodes\", the plan selects the nodes with a target: one, minority,\n" +
			"leader, leader:KEY, placement, all or node:ID. QUORUM shows whether the fault can make a\n" +
			"range lose its quorum.",
		RunE: func(*cobra.Command, []string) error {
			rows := [][]string{{"FAULT", "DRIVER", "AIMED AT", "QUORUM", "WHAT HAPPENS"}}
			var out []cli.Object
			for _, f := range nemesis.Faults() {
				quorum, targets := "", make([]string, len(f.Targets))
				for i, t := range f.Targets {
					targets[i] = string(t)
				}
				if f.RisksQuorum {
					quorum = "can lose"
				}
				driver := live.BuiltinDriver(f.Name)
				rows = append(rows, []string{
					f.Name, cmp.Or(driver, "exec, ssh"), formatTargets(targets), quorum, f.Text})
				out = append(out, cli.Object{
					"fault": f.Name, "driver": driver, "needs": f.Needs, "targets": targets,
					"can_lose_quorum": f.RisksQuorum, "loses_data": f.LosesData, "text": f.Text})
			}
			return a.ResultTable(cli.Object{"faults": out}, rows)
		},
	}
}

// formatTargets formats a fault's targets for the table. Most faults accept more than two targets. Such a list is
// abbreviated to "nodes".
func formatTargets(targets []string) string {
	if len(targets) > 2 {
		return "nodes"
	}
	return strings.Join(targets, ", ")
}

func newChaosPlan(a *cli.App) *cobra.Command {
	var force bool
	initialize := &cobra.Command{
		Use: "init [FILE]", Short: "Write an example plan, with comments (default: to standard output)",
		Args: cli.ArgsBetween(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.Printf("%s", examplePlan)
			}
			flags := os.O_WRONLY | os.O_CREATE | os.O_EXCL
			if force {
				flags = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
			}
			f, err := os.OpenFile(args[0], flags, 0o644)
			if errors.Is(err, os.ErrExist) {
				return cli.Failf(cli.ExitConflict, "--force replaces it", "%s already exists", args[0])
			}
			if err != nil {
				return err
			}
			_, err = f.WriteString(examplePlan)
			return errors.Join(err, f.Close())
		},
	}
	initialize.Flags().BoolVar(&force, "force", false, "replace an existing file")
	return cli.NewGroup("plan", "Create plans for vipkv chaos run", initialize)
}

// loadChaosPlan reads a plan from a YAML file. If the file has an unknown key, the error gives its line number.
func loadChaosPlan(file string) (live.Plan, error) {
	var p live.Plan
	b, err := input.ReadSmall(file)
	if err != nil {
		return p, fmt.Errorf("read the plan: %w", err)
	}
	if err := decodePlan(b, &p); err != nil {
		return p, cli.Usagef("vipkv chaos plan init writes an example", "plan %s: %s", file, err)
	}
	return p, nil
}

// decodePlan decodes a plan from YAML into p, and validates it.
func decodePlan(b []byte, p *live.Plan) error {
	if err := cli.StrictYAML(b, p); err != nil {
		return err
	}
	_, err := p.Complete()
	return err
}
