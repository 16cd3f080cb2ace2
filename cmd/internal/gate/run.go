package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"
)

func (s stage) name() string { return strings.Fields(s.command)[0] }

func (s stage) missing() []string {
	return slices.DeleteFunc(strings.Fields(s.needs), func(program string) bool {
		_, err := exec.LookPath(program)
		return err == nil
	})
}

// machineVariables matches the variables that describe the machine. Others, such as ONLY or SEEDS, would change a stage.
var machineVariables = regexp.MustCompile(`(?i)^((PATH|HOME|USER|LOGNAME|SHELL|TERM|TMPDIR|TZ|LANG|CI|CC|CNI_PATH)=|` +
	`GO|CGO_|GIT_|LC_|LD_|XDG_|SSL_|NPM_|NODE_|PIP_|PY|CONDA|MAMBA|\w+_(PROXY|CA_BUNDLE)=)`)

func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return !machineVariables.MatchString(v) })
}

// result is the outcome of one stage.
type result struct {
	Verdict   string // passed, failed, or flaky: it passed after it had failed for the same code; empty: it has not ended
	Time, CPU time.Duration
	Seeds     []string `json:",omitempty"` // the first ones that it printed
	Detail    string   // the log of its failure, or the programs that it lacks
}

type runner struct {
	dir    string            // where make runs
	logs   string            // the folder for logs and recorded results
	out    io.Writer         // safe for concurrent use
	hashes map[string]string // by stage; nil: nothing is recorded
}

func (r *runner) runAll(ctx context.Context, all []stage) error {
	if err := os.MkdirAll(r.logs, 0o755); err != nil {
		return err
	}
	began, results, errs := time.Now(), make([]result, len(all)), make([]error, len(all))
	for _, tier := range []string{change, ci, release} {
		var lanes sync.WaitGroup
		for _, beside := range []bool{false, true} {
			lanes.Go(func() {
				for i, s := range all {
					if s.tier == tier && s.beside == beside {
						results[i], errs[i] = r.settle(ctx, s)
					}
				}
			})
		}
		lanes.Wait()
	}
	table, counts := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0), map[string]int{}
	fmt.Fprint(table, "\nSTAGE\tTIER\tRESULT\tTIME\tCPU\t\n")
	for i, res := range results {
		counts[res.Verdict]++
		fmt.Fprintf(table, "%s\t%s\t%s\t%v\t%v\t%s\n", all[i].name(), all[i].tier, cmp.Or(res.Verdict, "not run"), res.Time, res.CPU, res.Detail)
	}
	fmt.Fprintf(table, "\n%d passed, %d failed, %d flaky, %d not run, after %v\n",
		counts["passed"], counts["failed"], counts["flaky"], counts[""], time.Since(began).Round(time.Second))
	if counts["passed"] < len(all) {
		errs = append(errs, errors.New("not all stages have passed"))
	}
	return errors.Join(append(errs, table.Flush())...)
}

// settle returns a stage's recorded success, or runs it. Neither an interruption nor a missing program is recorded.
func (r *runner) settle(ctx context.Context, s stage) (result, error) {
	earlier, err := r.load(s)
	if err != nil || earlier.Verdict == "passed" || earlier.Verdict == "flaky" || ctx.Err() != nil {
		return earlier, err
	}
	if missing := s.missing(); len(missing) > 0 {
		for i, program := range missing {
			registry, packages := packageOf(program)
			missing[i] = fmt.Sprintf("%s (%s: %s)", program, registry, packages)
		}
		return result{Verdict: "failed", Detail: "install " + strings.Join(missing, ", ")}, nil
	}
	if s.root && os.Geteuid() != 0 {
		return result{Verdict: "failed", Detail: "run it as root"}, nil
	}
	res, err := r.run(ctx, s)
	if err != nil || ctx.Err() != nil {
		return earlier, err
	}
	if earlier.Verdict == "failed" && res.Verdict == "passed" {
		res.Verdict, res.Detail = "flaky", earlier.Detail
	}
	return res, r.save(s, res)
}

func (r *runner) run(ctx context.Context, s stage) (result, error) {
	log, err := os.CreateTemp(r.logs, filepath.Base(s.name())+"-*.log")
	if err != nil {
		return result{}, err
	}
	defer log.Close()
	args := append([]string{"make", "-s", "--no-print-directory", "TEST_FLAGS=-json"}, strings.Fields(s.command)...)
	out, held := r.out, &bytes.Buffer{}
	if s.beside {
		out, args = held, append([]string{"nice", "-n", "19"}, args...)
	}
	fmt.Fprintf(out, "\n=== make %s\n", s.command)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = r.dir, environment()
	if s.tier != change {
		cmd.Env = append(cmd.Env, "CHAOS_REQUIRE=1") // a test fails if the machine cannot make its fault
	}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, 10*time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	printed := &output{to: io.MultiWriter(out, log)}
	cmd.Stdout, cmd.Stderr = printed, printed
	began, ended := time.Now(), make(chan error)
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	go func() { ended <- cmd.Wait() }()
	for running := true; running; {
		select {
		case err = <-ended:
			running = false
		case <-time.After(30 * time.Second):
			if !printed.lately.Swap(false) && !s.beside {
				fmt.Fprintf(r.out, "... %s has been compiling or running for %v\n", s.name(), time.Since(began).Round(time.Second))
			}
		}
	}
	res := result{Verdict: "passed", Time: time.Since(began).Round(time.Second), Seeds: printed.seeds,
		CPU: (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(time.Second)}
	if err = errors.Join(err, printed.close()); err != nil {
		res.Verdict, res.Detail = "failed", log.Name()
		fmt.Fprintln(printed.to, err)
	}
	fmt.Fprintf(r.out, "%s=== %s: %s after %v\n", held, s.name(), res.Verdict, res.Time)
	return res, nil
}
