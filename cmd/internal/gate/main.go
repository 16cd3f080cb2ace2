// Gate runs the stages that stages.go lists. Call it in the repository's root.
//
//	gate run NAME...       runs these tiers or stages in the working tree
//	gate record [NAME...]  runs them, or all, in a clean checkout of HEAD, unless their recorded results still hold
//	gate explore DURATION  runs slow stages and new seeds in such a checkout
//	gate release           records the release's stages, and requires a result since the last release of those that explore
//	gate missing NAME...   prints the packages that they need and this machine lacks
//
// It continues after a failure, ends with a table, and fails unless each stage has passed.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
)

func main() {
	if err := gate(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "gate:", err)
		os.Exit(1)
	}
}

func gate(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	r := &runner{dir: ".", logs: "bin/gate", out: os.Stdout}
	if len(args) == 2 && args[0] == explore {
		return r.recording(func() error { return r.explore(ctx, stages(), args[1]) })
	}
	if len(args) == 1 && args[0] == release {
		return r.recording(func() error { return r.release(ctx, stages()) })
	}
	if len(args) == 0 || !slices.Contains([]string{"run", "record", "missing"}, args[0]) {
		return errors.New("usage: gate run|record|missing [TIER|STAGE], gate explore DURATION, or gate release")
	}
	chosen, names := stages(), args[1:]
	for _, name := range names {
		if !slices.ContainsFunc(chosen, func(s stage) bool { return name == s.tier || name == s.name() }) {
			return fmt.Errorf("there is no tier or stage %q: cmd/internal/gate/stages.go lists them", name)
		}
	}
	chosen = slices.DeleteFunc(chosen, func(s stage) bool {
		return len(names) > 0 && !slices.Contains(names, s.tier) && !slices.Contains(names, s.name())
	})
	switch args[0] {
	case "record":
		return r.recording(func() error { return r.runAll(ctx, chosen) })
	case "run":
		return r.runAll(ctx, chosen)
	}
	for _, s := range chosen {
		for _, program := range s.missing() {
			fmt.Println(packageOf(program))
		}
	}
	return nil
}
