package trial

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/check/cycle"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/input"
)

const chaosCheckHelp = `Runs the checkers on the recorded operations of a run. It needs no
cluster. HISTORY is the file history.ndjson that vipkv chaos run --report writes, or - for
standard input.

The command chooses the checkers that fit the operations, and prints one line for each. If a
checker finds violations, they are listed below it with the operations involved. The result
"void" means that the history proves nothing, for example because it has too few operations.
The result "undecided" means that the checker could not finish, usually because it ran out of
time.

The exit code is 0 if all checkers pass, and 11 otherwise.`

// chaosCheck holds the flags of vipkv chaos check.
type chaosCheck struct {
	a      *cli.App
	faults string        // file with the injected faults
	dump   string        // file with the final state of the store
	html   string        // directory for HTML reports
	level  string        // required isolation level
	minOK  int           // minimum number of acknowledged operations
	limit  time.Duration // maximum time for the linearizability check of one key

	bytesMax int64 // of each file, after decompression
}

func newChaosCheck(a *cli.App) *cobra.Command {
	k := &chaosCheck{a: a, bytesMax: 512 << 20}
	c := &cobra.Command{
		Use: "check HISTORY", Short: "Run the checkers on the history of a run", Long: chaosCheckHelp,
		Args: cli.ArgsBetween(1, 1),
		RunE: func(_ *cobra.Command, args []string) error { return k.run(args[0]) },
	}
	f := c.Flags()
	f.Var(input.SizeFlag(&k.bytesMax), "max-size", "the most to read of each file, after decompression")
	f.StringVar(&k.faults, "faults", "",
		"file with the injected faults, one per line, to check that each fault had an effect")
	f.StringVar(&k.dump, "dump", "",
		"file with the final state of the store, to find lost writes and resolve unknown outcomes")
	f.StringVar(&k.html, "html", "", "directory for HTML reports on non-linearizable keys")
	f.StringVar(&k.level, "level", string(cycle.StrictSerializable),
		"required isolation of transactions: strict-serializable, serializable, snapshot-isolation")
	f.IntVar(&k.minOK, "min-ok", 1,
		"minimum number of acknowledged operations; with fewer, the result is void")
	f.DurationVar(&k.limit, "register-limit", 20*time.Second,
		"maximum time for the linearizability check of one key")
	return c
}

func (k *chaosCheck) run(file string) error {
	o := judge.Options{Level: cycle.Level(k.level), RegisterLimit: k.limit, HTML: k.html,
		MinOK: k.minOK}
	switch o.Level {
	case cycle.StrictSerializable, cycle.Serializable, cycle.SnapshotIsolation:
	default:
		return cli.Usagef("use strict-serializable, serializable or snapshot-isolation",
			"unknown --level %q", k.level)
	}
	if k.limit <= 0 {
		return cli.Usagef("20s is the default", "--register-limit must be positive")
	}
	ops, err := parseFile(k, file, history.ReadAll)
	if err != nil {
		return err
	}
	var faults []history.Fault
	if k.faults != "" {
		if faults, err = parseFile(k, k.faults, history.ReadFaults); err != nil {
			return err
		}
	}
	if k.dump != "" {
		if o.Dump, err = parseFile(k, k.dump, readDump); err != nil {
			return err
		}
	}
	if k.html != "" {
		if err := os.MkdirAll(k.html, 0o755); err != nil {
			return err
		}
	}
	verdicts := judge.All(ops, faults, o)
	if k.a.JSON {
		err = k.a.PrintJSON(cli.Object{
			"passed": judge.Passed(verdicts), "operations": len(ops), "verdicts": verdicts})
	} else {
		err = k.a.Printf("%s", verdictText(verdicts))
	}
	if err != nil || judge.Passed(verdicts) {
		return err
	}
	notPassed := 0
	for _, v := range verdicts {
		if v.Outcome != check.Pass {
			notPassed++
		}
	}
	return cli.Failf(cli.ExitVerdict, "", "%d of %d checkers did not pass", notPassed, len(verdicts))
}

// parseFile opens a file, or standard input for "-", and passes it to the function read. An error from read is returned
// as a usage error.
func parseFile[T any](k *chaosCheck, file string, read func(io.Reader) (T, error)) (result T, err error) {
	in := k.a.In
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return result, err
		}
		defer f.Close()
		in = f
	}
	if in, err = input.NewReader(in); err == nil {
		result, err = read(input.Limit(in, k.bytesMax))
	}
	if errors.Is(err, input.ErrTooLong) {
		return result, cli.Usagef("--max-size raises it; the check needs several times that much memory", "%s: %s", file, err)
	} else if err != nil {
		return result, cli.Usagef("", "%s: %s", file, err)
	}
	return result, nil
}

func readDump(r io.Reader) (*check.Dump, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	var d check.Dump
	if err := input.DecodeJSON(b, &d); err != nil {
		return nil, fmt.Errorf("read the final state: %w", err)
	}
	return &d, nil
}

// verdictText formats the checkers' results: one line for each verdict, followed by the violations (anomalies) found.
func verdictText(verdicts []check.Verdict) string {
	var b strings.Builder
	for i := range verdicts {
		v := &verdicts[i]
		scope := "the whole history"
		if v.Workload != "" {
			scope = v.Workload
		}
		fmt.Fprintf(&b, "%-9s  %s of %s, %d operations", v.Outcome, v.Checker, scope, v.Ops)
		if v.Reason != "" {
			fmt.Fprintf(&b, ": %s", v.Reason)
		}
		b.WriteString("\n")
		for k := range v.Anomalies {
			b.WriteString(anomalyText(&v.Anomalies[k]))
		}
	}
	return b.String()
}

// anomalyText returns the description of an anomaly, followed by its operations, one per line.
func anomalyText(a *check.Anomaly) string {
	var b strings.Builder
	text := a.Text
	if len(a.Ops) > 0 {
		// If the description ends with a list of the operations, remove that list. The loop below prints the operations.
		if summary, _, ok := strings.Cut(text, ". "+a.Ops[0].String()); ok {
			text = summary + ":"
		}
	}
	fmt.Fprintf(&b, "    %s: %s\n", a.Name, strings.ReplaceAll(text, "\n", "\n        "))
	if text != a.Text {
		for i := range a.Ops {
			fmt.Fprintf(&b, "        %s\n", &a.Ops[i])
		}
	}
	return b.String()
}
