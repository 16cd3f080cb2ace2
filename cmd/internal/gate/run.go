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
	command   string
	verdict   string // passed, failed, "failed twice", or flaky: it failed, and then passed without a change; empty: it has not ended
	time, cpu time.Duration
	detail    string // the log of its failure and how to replay it, or the programs that it lacks
}

type runner struct {
	dir   string    // where make runs
	logs  string    // the folder for logs
	out   io.Writer // safe for concurrent use
	table *table    // nil: nothing is recorded
}

func (r *runner) runAll(ctx context.Context, all []stage) error {
	return r.report(r.settleAll(ctx, all))
}

func (r *runner) settleAll(ctx context.Context, all []stage) []result {
	results := make([]result, len(all))
	for _, tier := range []string{change, ci, release, explore} {
		var lanes sync.WaitGroup
		for _, beside := range []bool{false, true} {
			lanes.Go(func() {
				for i, s := range all {
					if s.tier == tier && s.beside == beside {
						results[i] = r.settle(ctx, s)
					}
				}
			})
		}
		lanes.Wait()
	}
	return results
}

func (r *runner) report(results []result) error {
	table, counts := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0), map[string]int{}
	fmt.Fprint(table, "\nSTAGE\tRESULT\tTIME\tCPU\t\n")
	for _, res := range results {
		counts[strings.TrimSuffix(res.verdict, " twice")]++
		fmt.Fprintf(table, "%s\t%s\t%v\t%v\t%s\n", res.command, cmp.Or(res.verdict, "not run"), res.time, res.cpu, res.detail)
	}
	fmt.Fprintf(table, "\n%d passed, %d failed, %d flaky, %d not run\n", counts["passed"], counts["failed"], counts["flaky"], counts[""])
	if err := table.Flush(); err != nil || counts["failed"]+counts[""] == 0 {
		return err
	}
	return errors.New("not all stages have passed")
}

// run runs a stage with further arguments for make. ended is false after an interruption, or if it could not begin.
func (r *runner) run(ctx context.Context, s stage, more string) (res result, ended bool) {
	res = result{command: s.command + more, verdict: "failed"}
	for _, program := range s.missing() {
		registry, packages := packageOf(program)
		res.detail += fmt.Sprintf("install %s (%s: %s); ", program, registry, packages)
	}
	if s.root && os.Geteuid() != 0 {
		res.detail += "run it as root"
	}
	if res.detail != "" {
		return res, false
	}
	mkdirErr := os.MkdirAll(r.logs, 0o755)
	log, err := os.CreateTemp(r.logs, filepath.Base(s.name())+"-*.log")
	if err = cmp.Or(ctx.Err(), mkdirErr, err); err != nil {
		return result{command: res.command, detail: err.Error()}, false
	}
	defer log.Close()
	args := append([]string{"make", "-s", "--no-print-directory", "TEST_FLAGS=-json"}, strings.Fields(res.command)...)
	out, held := r.out, &bytes.Buffer{}
	if s.beside {
		out, args = held, append([]string{"nice", "-n", "19"}, args...)
	}
	fmt.Fprintf(out, "\n=== make %s\n", res.command)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = r.dir, environment()
	if s.tier != change {
		cmd.Env = append(cmd.Env, "CHAOS_REQUIRE=1") // a test fails if the machine cannot make its fault
	}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, 10*time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	printed := &output{to: io.MultiWriter(out, log), events: map[string][]event{}}
	cmd.Stdout, cmd.Stderr = printed, printed
	began, done := time.Now(), make(chan error)
	go func() { done <- cmd.Run() }()
	for running := true; running; {
		select {
		case err = <-done:
			running = false
		case <-time.After(30 * time.Second):
			if !printed.lately.Swap(false) && !s.beside {
				fmt.Fprintf(r.out, "... %s has been compiling or running for %v\n", s.name(), time.Since(began).Round(time.Second))
			}
		}
	}
	if err = errors.Join(err, printed.close()); ctx.Err() != nil || cmd.ProcessState == nil {
		return result{command: res.command, detail: cmp.Or(ctx.Err(), err).Error()}, false
	}
	res.time, res.cpu = time.Since(began).Round(time.Second), (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(time.Second)
	if err == nil {
		res.verdict = "passed"
	} else {
		res.detail = log.Name() + "; replay: " + cmp.Or(strings.Join(printed.replays, "; "), "make "+res.command)
		fmt.Fprintln(printed.to, err)
	}
	fmt.Fprintf(r.out, "%s=== %s: %s after %v\n", held, s.name(), res.verdict, res.time)
	return res, true
}
