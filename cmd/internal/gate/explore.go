package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// explore spends up to half of its time on the slow stages that are most overdue, and the rest on new seeds.
func (r *runner) explore(ctx context.Context, all []stage, duration string) error {
	total, err := time.ParseDuration(duration)
	if err != nil || total <= 0 {
		return fmt.Errorf("cannot explore for %q: give a positive time, as in make explore MINUTES=30", duration)
	}
	rank := map[stage]int{} // 0: it has never run, or its subject has changed
	for _, s := range all {
		if commit, _, position := r.table.load(s); s.subject == "" || r.unchanged(commit, s.subject) {
			rank[s] = position
		}
	}
	slices.SortStableFunc(all, func(a, b stage) int { return rank[a] - rank[b] })
	began, seed, results := time.Now(), (1+rand.IntN(1e6))*1e3, []result{}
	try := func(s stage, more string) {
		res, ended := r.run(ctx, s, more)
		if res.verdict == "failed" { // it gets a row of its own, which a run with other seeds does not replace
			s.command = res.command
		}
		results = append(results, r.table.save(s, res, ended))
	}
	for _, s := range all {
		if s.tier == explore && time.Since(began)+time.Duration(s.minutes)*time.Minute <= total/2 {
			try(s, fmt.Sprint(" SEED=", seed))
		}
	}
	left := max(total/2, total-time.Since(began)).Minutes()
	try(stage{tier: explore, command: "lifecycle"}, fmt.Sprintf(" FROM=%d MINUTES=%.2f", seed, left*0.75))
	try(stage{tier: explore, command: "sim-timed"}, fmt.Sprintf(" FROM=%d MINUTES=%.2f", seed, left*0.25))
	return r.report(results)
}
