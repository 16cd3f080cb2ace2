package trial

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/chaos/live"
	chaosreport "github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/cmd/internal/cli"
)

const chaosRunHelp = `Injects faults into a cluster, and checks the results that clients get
meanwhile. The clients work in a tenant that the run creates. The command needs the admin
credential.

A run starts only if the cluster is healthy and no fault of an earlier run is active. It skips
faults that would leave a range without a quorum. Before it injects a fault, it records in a
journal file how to undo the fault. All faults are undone when the run ends, even after Ctrl-C
or an error. If the run is killed, a separate guard process undoes the faults. You can also undo
them with vipkv chaos heal.

  vipkv chaos plan init plan.yaml
  vipkv chaos run --plan plan.yaml --dry-run
  vipkv chaos run --plan plan.yaml --i-understand --report ./report

The exit code is 0 if the cluster kept its guarantees and stayed within the plan's budgets.
It is 11 if the cluster did not, or if the run did too little to prove anything. It is 1 if the
run was interrupted.`

// chaosRun holds the flags of vipkv chaos run.
type chaosRun struct {
	a       *cli.App
	plan    string // path of the plan
	report  string // directory for the report; empty: no report
	options live.Options
	noGuard bool
}

func newChaosRun(a *cli.App) *cobra.Command {
	r := &chaosRun{a: a}
	c := &cobra.Command{
		Use: "run --plan FILE", Short: "Inject faults into a cluster, and check its answers",
		Long: chaosRunHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if r.plan == "" {
				return cli.Usagef("create a plan: vipkv chaos plan init plan.yaml", "--plan is missing")
			}
			return r.run(c)
		},
	}
	f := c.Flags()
	f.StringVar(&r.plan, "plan", "", "the plan, a YAML file")
	f.StringVar(&r.report, "report", "",
		"directory for the report (HTML, JSON, JUnit) and the history")
	f.StringVar(&r.options.Journal, "journal", defaultJournal, "file that lists the faults to undo")
	f.BoolVar(&r.options.DryRun, "dry-run", false, "print the planned faults, and do nothing")
	f.BoolVar(&r.options.Confirmed, "i-understand", false,
		"confirm that faults may be injected into this cluster")
	f.BoolVar(&r.noGuard, "no-guard", false, "do not start the guard process")
	return c
}

func (r *chaosRun) run(c *cobra.Command) error {
	plan, err := loadChaosPlan(r.plan)
	if err != nil {
		return err
	}
	credential, err := r.a.ResolveCredential()
	if err != nil {
		return err
	}
	if credential == "" {
		return cli.Usagef("give the admin credential: --credential KEY or @FILE, or VIPKV_CREDENTIAL",
			"no credential")
	}
	if r.options.Journal, err = filepath.Abs(r.options.Journal); err != nil {
		return err
	}
	if !r.noGuard {
		exe, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find the path of the vipkv executable: %w", err)
		}
		r.options.Guard = []string{exe, "chaos", "guard", "--journal", r.options.Journal}
	}
	began := time.Now()
	r.options.Progress = &elapsedWriter{to: r.a.Err, began: began}
	if r.options.DryRun {
		r.options.Progress = r.a.Out
	}
	plaintext, err := r.a.ResolvePlaintext()
	if err != nil {
		return err
	}
	cluster := live.Cluster{
		Endpoints: r.a.ResolveEndpoints(), AdminCredential: credential, Plaintext: plaintext}
	result, err := live.Run(c.Context(), cluster, plan, r.options)
	if err != nil {
		return r.explainRefusal(err)
	}
	if result == nil {
		return nil // a dry run
	}
	return r.finish(result)
}

// explainRefusal adds the exit code and a hint to the error of a run that did not start.
func (r *chaosRun) explainRefusal(err error) error {
	var plan *live.PlanError
	var unhealthy *live.UnhealthyError
	switch {
	case errors.As(err, &plan):
		return cli.Usagef("vipkv chaos plan init writes an example", "%v", err)
	case errors.Is(err, live.ErrNotConfirmed):
		return cli.Usagef("add --i-understand to inject faults, or --dry-run to list them", "%v", err)
	case errors.As(err, &unhealthy):
		return cli.Failf(cli.ExitUnavailable, "wait until vipkv status shows no problems", "%v", err)
	case errors.Is(err, live.ErrUnhealed):
		return cli.Failf(cli.ExitConflict, "vipkv chaos heal --journal "+r.options.Journal, "%v", err)
	case errors.Is(err, live.ErrInUse):
		return cli.Failf(cli.ExitConflict, "wait for the other run, or give another --journal", "%v", err)
	}
	return err
}

// finish writes the report and prints the results of the run.
func (r *chaosRun) finish(run *chaosreport.Run) error {
	if r.report != "" {
		if err := chaosreport.Write(r.report, run); err != nil {
			return err
		}
	}
	outcome, reasons := run.Conclude()
	if r.a.JSON {
		o := cli.Object{"outcome": outcome, "run": run}
		if len(reasons) > 0 {
			o["reasons"] = reasons
		}
		if err := r.a.PrintJSON(o); err != nil {
			return err
		}
	} else if err := r.a.Printf("%s", live.FormatReport(run)); err != nil {
		return err
	}
	hint := "give --report DIR to keep the history"
	if r.report != "" {
		hint = "look at " + filepath.Join(r.report, "index.html")
	}
	if outcome == chaosreport.Pass {
		if !r.a.JSON && r.report != "" {
			return r.a.Printf("\n%s\n", hint)
		}
		return nil
	}
	code := cli.ExitVerdict
	if outcome == chaosreport.Aborted { // the run ended before there was a verdict
		code = cli.ExitOther
	}
	return cli.Failf(code, hint, "the run did not pass: %s", outcome)
}

// elapsedWriter prefixes each line with the time since the beginning of the run.
type elapsedWriter struct {
	to    io.Writer
	began time.Time
}

func (s *elapsedWriter) Write(line []byte) (int, error) {
	_, err := fmt.Fprintf(s.to, "%6.1fs  %s", time.Since(s.began).Seconds(), line)
	return len(line), err
}
