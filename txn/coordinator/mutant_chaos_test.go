//go:build chaos

package coordinator_test

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

// mutantVariable is the environment variable with the name of the mutant that this test binary enables.
const mutantVariable = "VIPKV_TEST_MUTANT"

func TestMain(m *testing.M) {
	if err := fault.Enable(os.Getenv(mutantVariable)); err != nil {
		panic(err)
	}
	m.Run()
}

// Each test fails if its mutant is on, and passes otherwise.
func TestMutants(t *testing.T) {
	for mutant, test := range map[string]string{
		"read-from-stock":  "TestNothingIsReadAtATimestampFromTheStock",
		"begin-from-stock": "TestNothingIsReadAtATimestampFromTheStock",
	} {
		if err := errors.Join(fault.Enable(mutant), fault.Enable("")); err != nil {
			t.Fatal(err)
		}
		for _, on := range []string{"", mutant} {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", test, "-test.timeout", "1m")
			cmd.Env = append(os.Environ(), mutantVariable+"="+on)
			if out, err := cmd.CombinedOutput(); (err == nil) != (on == "") {
				t.Errorf("%s with the mutant %q: %v\n%s", test, on, err, out)
			}
		}
	}
}
