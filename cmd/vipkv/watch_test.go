package main

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestConsumerUsageErrors(t *testing.T) {
	for line, says := range map[string]string{
		"watch a/ --prefix b/":                                         "either as an argument",
		"watch a/ --hold 1h":                                           "need --cursor",
		"watch a/ --resync":                                            "need --cursor",
		"watch a/ --cursor c --hold 8d":                                "between 1s and 7d",
		"watch a/ --cursor c --hold 0s":                                "between 1s and 7d",
		"watch a/ --cursor c --skip-failed":                            "need --exec",
		"watch a/ --cursor c --exec cat --attempts 0":                  "at least 1",
		"watch a/ --cursor c --exec cat --dead-letter=":                "name of a stream",
		"watch a/ --cursor c --exec cat --dead-letter d --skip-failed": "cannot be combined",
		"consumer list --tenant=":                                      "must not be empty",
	} {
		if code, _, errs := vipkv(t, "", strings.Fields(line)...); code != cli.ExitUsage || !strings.Contains(errs, says) {
			t.Errorf("%s: exit %d: %s", line, code, errs)
		}
	}
}
