//go:build chaos

package main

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

	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/fault/point"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// injectFaults activates the faults that the environment requests. The first two variables are lists of key=value,
// separated by semicolons; a fault with arm=FILE happens only while that file exists.
//
//	VIPKV_FAULT_FS     operations of the store's file system fail
//	                   ops=write,sync,create,open,read,remove,rename   the operations; required
//	                   err=ENOSPC|EIO                                  the error; required
//	                   path=PART                                       only on files with this part in their path
//	                   skip=N, count=N                                 how many succeed, how many then fail (0: all)
//	                   arm=FILE
//	VIPKV_FAULT_POINT  the process kills itself with SIGKILL
//	                   name=POINT                                      a point of package fault/point; required
//	                   hit=N                                           when the point is reached the N-th time; default 1
//	                   arm=FILE
//	VIPKV_FAULT_CLOCK  the wall clock is off by the duration in this file, such as "-20m" or "26280h"; without
//	                   the file it is right. Replace the file atomically: it is read each time.
//	VIPKV_MUTANT       the name of a seeded bug to activate (package chaos/mutants)
func injectFaults(cfg *node.Config) error {
	if text := os.Getenv("VIPKV_FAULT_FS"); text != "" {
		rule, err := parseFaultRule(text)
		if err != nil {
			return usagef("", "VIPKV_FAULT_FS: %w", err)
		}
		cfg.FS = engine.InjectFS(engine.DefaultFS(), rule)
	}
	if text := os.Getenv("VIPKV_FAULT_POINT"); text != "" {
		if err := armPoint(text); err != nil {
			return usagef("", "VIPKV_FAULT_POINT: %w", err)
		}
	}
	if file := os.Getenv("VIPKV_FAULT_CLOCK"); file != "" {
		cfg.WallMs = skewedClock(file, cfg.Logger)
	}
	if err := fault.Enable(os.Getenv("VIPKV_MUTANT")); err != nil {
		return usagef("", "VIPKV_MUTANT: %w", err)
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

func parseFaultRule(text string) (rule engine.FaultRule, err error) {
	ops := map[string]engine.FaultOp{
		"write": engine.FaultWrite, "sync": engine.FaultSync, "create": engine.FaultCreate, "open": engine.FaultOpen,
		"read": engine.FaultRead, "remove": engine.FaultRemove, "rename": engine.FaultRename,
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
