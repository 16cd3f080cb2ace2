//go:build chaos

package replica

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

// mutantVariable is the environment variable with the name of the mutant that this test binary enables.
const mutantVariable = "VIPKV_TEST_MUTANT"

func TestMain(m *testing.M) {
	if err := fault.Enable(os.Getenv(mutantVariable)); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// Each of these mutants breaks a rule of leases, leadership or replication that the named test checks.
func TestMutants(t *testing.T) {
	if err := errors.Join(fault.Enable("read-joins-round"), fault.Enable("")); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for mutant, test := range map[string]string{
		"":                         "",
		"read-joins-round":         "TestStories/late_answers_and_reads",
		"vote-soon-after-start":    "TestStories/lease_after_boot",
		"promise-before-split":     "TestStories/lease_of_right_hand_side",
		"lease-after-transfer":     "TestStories/lease_after_transfer",
		"lease-during-split":       "TestStories/lease_and_split",
		"lease-before-apply":       "TestStories/lease_of_new_leader",
		"lease-of-other-epoch":     "TestStories/lease_needs_new_promise",
		"campaign-during-promise":  "TestStories/vote_after_promise",
		"follow-without-support":   "TestStories/late_heartbeats_of_leader",
		"campaign-before-sync":     "TestStories/same_term_twice",
		"drop-delayed-commit":      "TestStories/busy_range",
		"rest-commits-other-log":   "TestStories/rest_and_other_log",
		"never-release":            "TestStories/leader_steps_down",
		"lead-without-quorum":      "TestStories/leader_without_answers",
		"snapshot-skips-split":     "TestStories/snapshot_skips_split",
		"change-before-right-side": "TestStories/change_before_right_side",
		"ignore-newer-membership":  "TestStories/leaver_has_longest_log",
		"withhold-despite-need":    "TestStories/low_disk_and_split",
		"write-yielded-keys":       "TestStories/missed_split_yields",
		"yield-stored-split":       "TestStories/stored_split_without_quorum",
		"never-shorten-snapshot":   "TestStories/leader_missed_split",
		"write-while-frozen":       "TestStories/merge",
		"lease-while-frozen":       "TestStories/merge",
		"change-during-merge":      "TestStories/merge",
		"freeze-changed-range":     "TestStories/merge_refused",
		"merge-with-quorum":        "TestStories/merge_waits_for_all",
		"confirm-without-sync":     "TestStories/merge_missed",
		"thaw-for-other-attempt":   "TestStories/merge_late_thaw",
		"freeze-after-abort":       "TestStories/merge_late_freeze",
		"merged-version-too-low":   "TestStories/merge",
		"merge-lowers-safe-point":  "TestStories/merge",
		"merge-skips-garbage":      "TestStories/merge",
		"merge-passes-barrier":     "TestStories/merge_refused",
		"drop-frozen-replica":      "TestStories/merge_missed",
		"split-before-all-merged":  "TestStories/merge_missed",
		"merge-overtakes-applies":  "TestStories/merge_waits_for_applier",
		"snapshot-keeps-frozen":    "TestStories/merge_snapshot",
		"shorten-merged-snapshot":  "TestStories/merge_stale_replica",
	} {
		// A mutant may make a story panic, so each runs only the story that must find it.
		cmd := exec.Command(self, "-test.run", "^"+cmp.Or(test, "TestStories")+"$")
		cmd.Env = append(os.Environ(), mutantVariable+"="+mutant)
		out, err := cmd.CombinedOutput()
		if test == "" && err != nil {
			t.Errorf("without a mutant: %v\n%s", err, out)
		}
		if test != "" && !strings.Contains(string(out), "--- FAIL: "+test+" ") {
			t.Errorf("%s passes with the mutant %s:\n%s", test, mutant, out)
		}
	}
}
