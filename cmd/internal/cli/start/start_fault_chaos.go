//go:build chaos

package start

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/fault/point"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// injectFaults activates the faults that the environment variables below request.
//
// VIPKV_FAULT_FS makes operations of the store's file system fail. It is a list of these settings, separated by
// semicolons:
//
//	ops=LIST        the operations that fail, from write,sync,create,open,read,remove,rename; required
//	err=ENOSPC|EIO  their error; required
//	path=PART       affect only files whose path contains PART
//	skip=N          let the first N operations succeed
//	count=N         then let N operations fail; 0: all
//	arm=FILE        inject the fault only while FILE exists
//
// VIPKV_FAULT_POINT makes the process kill itself with SIGKILL at a point in the code. It has the same form:
//
//	name=POINT      a point of package fault/point; required
//	hit=N           kill when the point is reached for the N-th time; default 1
//	arm=FILE        inject the fault only while FILE exists
//
// VIPKV_FAULT_CLOCK is the path of a file with a duration, such as "-20m" or "26280h", that is added to the wall clock.
// While the file does not exist, the clock is correct. Replace the file atomically, because each reading of the clock
// reads it.
//
// VIPKV_MUTANT is the name of a deliberate bug to activate (package chaos/mutants).
func injectFaults(cfg *node.Config) error {
	if text := os.Getenv("VIPKV_FAULT_FS"); text != "" {
		rule, err := parseFaultRule(text)
		if err != nil {
			return cli.Usagef("", "VIPKV_FAULT_FS: %w", err)
		}
		cfg.FS = faultfs.InjectFS(engine.DefaultFS(), rule)
	}
	if text := os.Getenv("VIPKV_FAULT_POINT"); text != "" {
		if err := armPoint(text); err != nil {
			return cli.Usagef("", "VIPKV_FAULT_POINT: %w", err)
		}
	}
	if file := os.Getenv("VIPKV_FAULT_CLOCK"); file != "" {
		cfg.WallMs = skewedClock(file, cfg.Logger)
	}
	if err := fault.Enable(os.Getenv("VIPKV_MUTANT")); err != nil {
		return cli.Usagef("", "VIPKV_MUTANT: %w", err)
	}
	return nil
}

// skewedClock returns a clock that is off by the duration in file, which it reads at each call. If the content is
// invalid, the clock logs an error and returns 0, which means that the time is not known.
func skewedClock(file string, log *slog.Logger) func() int64 {
	return func() int64 {
		text, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			return time.Now().UnixMilli()
		}
		var ahead time.Duration
		if err == nil {
			ahead, err = time.ParseDuration(strings.TrimSpace(string(text)))
		}
		if err != nil {
			log.Error("cannot read a duration from the file in VIPKV_FAULT_CLOCK", "error", err)
			return 0
		}
		return time.Now().Add(ahead).UnixMilli()
	}
}

func parseFaultRule(text string) (rule faultfs.FaultRule, err error) {
	ops := map[string]faultfs.FaultOp{
		"write": faultfs.FaultWrite, "sync": faultfs.FaultSync, "create": faultfs.FaultCreate, "open": faultfs.FaultOpen,
		"read": faultfs.FaultRead, "remove": faultfs.FaultRemove, "rename": faultfs.FaultRename,
	}
	errs := map[string]error{"ENOSPC": syscall.ENOSPC, "EIO": syscall.EIO}
	err = eachFaultPair(text, func(key, value string) (err error) {
		switch key {
		case "ops":
			for name := range strings.SplitSeq(value, ",") {
				if ops[name] == 0 {
					return fmt.Errorf("unknown operation %q", name)
				}
				rule.Ops |= ops[name]
			}
		case "err":
			if rule.Err = errs[value]; rule.Err == nil {
				return fmt.Errorf("unknown error %q", value)
			}
		case "path":
			rule.Path = value
		case "skip":
			rule.Skip, err = strconv.Atoi(value)
		case "count":
			rule.Count, err = strconv.Atoi(value)
		case "arm":
			rule.Active = whileExists(value)
		default:
			return fmt.Errorf("unknown key %q", key)
		}
		return err
	})
	if err == nil && (rule.Ops == 0 || rule.Err == nil) {
		err = fmt.Errorf("the keys ops and err are required in %q", text)
	}
	return rule, err
}

// armPoint parses the value of VIPKV_FAULT_POINT, and makes the process kill itself at that point.
func armPoint(text string) error {
	var name point.Name
	var active func() bool
	hit := 1
	err := eachFaultPair(text, func(key, value string) (err error) {
		switch key {
		case "name":
			name = point.Name(value)
		case "hit":
			hit, err = strconv.Atoi(value)
		case "arm":
			active = whileExists(value)
		default:
			return fmt.Errorf("unknown key %q", key)
		}
		return err
	})
	if err != nil {
		return err
	}
	if !slices.Contains(point.All(), name) {
		return fmt.Errorf("unknown point %q", name)
	}
	point.KillAt(name, hit, active)
	return nil
}

// eachFaultPair calls f for each key=value in a list that is separated by semicolons.
func eachFaultPair(text string, f func(key, value string) error) error {
	for pair := range strings.SplitSeq(text, ";") {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("%q is not key=value", pair)
		}
		if err := f(key, value); err != nil {
			return err
		}
	}
	return nil
}

func whileExists(file string) func() bool {
	return func() bool {
		_, err := os.Stat(file)
		return err == nil
	}
}
