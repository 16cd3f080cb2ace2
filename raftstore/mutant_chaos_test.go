//go:build chaos

package raftstore_test

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

// mutantVariable is the environment variable with the name of the mutant that this test binary enables.
const mutantVariable = "VIPKV_TEST_MUTANT"

func enableMutant() {
	if err := fault.Enable(os.Getenv(mutantVariable)); err != nil {
		panic(err)
	}
}

// Each test fails if its mutant is on, and passes otherwise. TestCrashUnderLoad runs on real Pebble over a crashable file
// system.
func TestMutants(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for mutant, test := range map[string]string{
		"skip-log-sync": "TestCrashUnderLoad",

		"stage-unsynced-table": "TestTableSurvivesAPowerLossOfAll",
		"stage-unsynced-name":  "TestTableSurvivesAPowerLossOfAll",
		"stage-on-some":        "TestTableThatAStoreRefusesIsLogged",
		"table-for-new-member": "TestTableIsRejectedAfterAReplicaHasJoined",
		"go-on-without-table":  "TestTableThatIsLostStopsTheStore",
		"ingest-only-once":     "TestTableSurvivesAPowerLossAtEachSync",
		"sweep-before-sync":    "TestTableSurvivesAPowerLossAtEachSync",
		"ingest-yielded-keys":  "TestTableSparesYieldedKeys",
	} {
		if err := errors.Join(fault.Enable(mutant), fault.Enable("")); err != nil {
			t.Fatal(err)
		}
		run := func(mutant string) error {
			cmd := exec.Command(self, "-test.run", "^"+test+"$", "-test.timeout", "5m")
			cmd.Env = append(os.Environ(), mutantVariable+"="+mutant)
			out, err := cmd.CombinedOutput()
			t.Logf("%s with mutant %q: %v\n%s", test, mutant, err, out[max(0, len(out)-600):])
			return err
		}
		if err := run(""); err != nil {
			t.Errorf("%s fails without a mutant: %v", test, err)
		}
		if err := run(mutant); err == nil {
			t.Errorf("%s passes with the mutant %s", test, mutant)
		}
	}
}
