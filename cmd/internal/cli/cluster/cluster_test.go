package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestCorrectClockSaysWhatItDid(t *testing.T) {
	const hour = 3600_000
	for _, c := range []struct {
		answer *vipkvpb.CorrectClockResponse
		want   string
	}{
		{&vipkvpb.CorrectClockResponse{FromMs: hour, ToMs: 3 * hour},
			"went from 1970-01-01 01:00:00.000 UTC to 1970-01-01 03:00:00.000 UTC, 2h0m0s forward"},
		{&vipkvpb.CorrectClockResponse{FromMs: hour, ToMs: hour}, "is right"},
		{&vipkvpb.CorrectClockResponse{FromMs: 9 * hour, ToMs: 9 * hour, AheadMs: 8 * hour, CalendarMs: hour},
			"the calendar is at 1970-01-01 01:00:00.000 UTC"},
		{&vipkvpb.CorrectClockResponse{FromMs: hour, ToMs: hour, AheadMs: hour, DriftMs: 10 * hour},
			"is 1h0m0s ahead of the nodes' clocks and cannot go back\n" +
				"it runs slower until they have caught up, in 10h0m0s"},
	} {
		var out bytes.Buffer
		if err := printCorrection(&cli.App{Out: &out}, c.answer); err != nil || !strings.Contains(out.String(), c.want) {
			t.Errorf("%v: %v, %q", c.answer, err, out.String())
		}
	}
}

// vipkv start --config FILE --data DIR uses the identity directory that the file names.
func TestDataFlagKeepsConfiguredIdentity(t *testing.T) {
	locator := nodeLocator{config: writeFile(t, "node.yaml", "data: a\nidentity: id\n"), data: "b"}
	if _, dir, err := locator.find(); err != nil || dir != "id" {
		t.Errorf("the identity directory is %q, %v", dir, err)
	}
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
