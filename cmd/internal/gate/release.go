package main

import (
	"context"
	"slices"
	"strings"
)

// release runs the stages of the release. The exploration runs only those of its stages for which it has time, so one could be
// left out for years. The release therefore fails until each of them has passed since the last one.
func (r *runner) release(ctx context.Context, all []stage) error {
	results := r.settleAll(ctx, slices.DeleteFunc(slices.Clone(all), func(s stage) bool { return s.tier != release }))
	current := r.releaseOf("HEAD")
	for _, s := range all {
		if s.tier != explore {
			continue
		}
		commit, verdict, _ := r.table.load(s)
		res := result{command: s.command, verdict: verdict, detail: "recorded for " + commit}
		if commit == "" || r.releaseOf(commit) != current {
			res = result{command: s.command, detail: "no result since the last release; run make explore, or make test-all STAGES=" + s.name()}
		}
		results = append(results, res)
	}
	return r.report(results)
}

// releaseOf returns the release that a commit is, or leads to. It is empty for an unknown commit.
func (r *runner) releaseOf(commit string) string {
	version, _ := outputOf(r.dir, "sh", "-c", `git show "$0" 2>/dev/null`, commit+":"+versionFile)
	return strings.TrimSuffix(strings.TrimSpace(version), "-dev")
}
