//go:build chaos

package conversation

import (
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

func TestMutants(t *testing.T) {
	for _, mutant := range []string{"inbox-without-quota", ""} {
		if err := fault.Enable(mutant); err != nil {
			t.Fatal(err)
		}
		if got := chargedFromMemory(t, 50); (got == 50) != (mutant == "") {
			t.Errorf("with the mutant %q, %d of 50 conversations are charged", mutant, got)
		}
	}
}
