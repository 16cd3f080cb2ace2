//go:build chaos

package online_test

import (
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

// Without a mutant, the stories pass as tests of their own.
func TestMutants(t *testing.T) {
	for mutant, story := range map[string]func(*site) error{
		"interest-after-catch-up":       messageAfterTheSync,
		"filter-after-join":             messagesAfterAJoin,
		"forget-interest-at-new-leader": messagesAtNewLeaders,
	} {
		if err := fault.Enable(mutant); err != nil {
			t.Fatal(err)
		}
		atSite(t, func(s *site) {
			if err := story(s); err == nil {
				s.Errorf("the mutant %s loses no message", mutant)
			} else {
				s.Logf("%s: %v", mutant, err)
			}
		})
	}
	if err := fault.Enable(""); err != nil {
		t.Fatal(err)
	}
}
