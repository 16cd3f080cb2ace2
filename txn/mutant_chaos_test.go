//go:build chaos

package txn_test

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
	const rules = "TestCachesKeepTheRulesOfCommands/"
	for mutant, test := range map[string]string{
		"page-after-recall":   rules + "page_after_a_recall",
		"page-across-terms":   rules + "page_of_an_earlier_term",
		"page-before-joining": rules + "page_from_before_joining",
		"page-without-key":    rules + "page_without_a_key",
		"inbox-without-key":   rules + "inbox_without_a_key",
		"inbox-without-lease": rules + "inbox_without_a_lease",
		"inbox-without-share": "TestCachedInboxesCountTowardsTheTenantsShare",
		"plaintext-stays":     "TestPlaintextLeavesTheCachesWithItsKey",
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
