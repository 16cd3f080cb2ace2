package tenants

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/importer"
)

// Running the import again cannot help if the cluster lacks a call.
func TestOlderNodeIsNamedInTheHint(t *testing.T) {
	err := importFailed("f", importer.Summary{}, status.Error(codes.Unimplemented, "there is no such unary method"))
	if code, hint := cli.Explain(err); code != cli.ExitOther || !strings.Contains(hint, "older release") {
		t.Errorf("exit %d: %q", code, hint)
	}
}

// The error for a malformed file does not advise to run the import again.
func TestImportHint(t *testing.T) {
	for code, again := range map[int]bool{cli.ExitUsage: false, cli.ExitUnavailable: true} {
		_, hint := cli.Explain(importFailed("f", importer.Summary{}, cli.Failf(code, "", "x")))
		if strings.Contains(hint, "again") != again {
			t.Errorf("exit %d: %q", code, hint)
		}
	}
}

func TestImportProgressNamesItsStep(t *testing.T) {
	for phase, want := range map[importer.Phase]string{
		importer.PhaseAppending: "[file] 50 messages  25/s",
		importer.PhaseReading:   "[file] step 1 of 2, reading: 200 messages",
		importer.PhaseStoring:   cli.ProgressBar(1, 4) + "step 2 of 2, storing: 50 of 200 messages",
	} {
		if got := importProgress(phase, 200, 50, "[file] ", 2*time.Second); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
