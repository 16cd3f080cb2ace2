package cluster

import (
	"bytes"
	"context"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestArgumentsOfConfigSet(t *testing.T) {
	for line, want := range map[string]map[string]string{
		"lost-after 5m":            {"lost-after": "5m"},
		"lost-after=5m history=1h": {"lost-after": "5m", "history": "1h"},
		"lost-after":               nil,
		"lost-after history=1h":    nil,
		"history=1h history=2h":    nil,
	} {
		if got, err := settingValues(strings.Fields(line)); !maps.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: %v, %v", line, got, err)
		}
	}
}

func TestFinishNeedsConsent(t *testing.T) {
	for _, yes := range []bool{false, true} {
		var warning bytes.Buffer
		a := &cli.App{In: strings.NewReader("y\n"), Err: &warning}
		err := confirmUpgrade(t.Context(), a, &vipkvpb.Upgrade{Version: 1, Available: 2}, yes)
		if (err == nil) != yes || !strings.Contains(warning.String(), "cannot be undone") {
			t.Errorf("with yes %v and no terminal: %v, %q", yes, err, warning.String())
		}
	}
}

func TestInterruptedFinishSaysThatTheUpgradeContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		u := &vipkvpb.Upgrade{Step: vipkvpb.UpgradeStep_UPGRADE_STEP_FORMATS}
		err := awaitUpgrade(ctx, &cli.App{JSON: true}, nil, u, time.Now().Add(time.Hour))
		if code, hint := cli.Explain(err); code != cli.ExitOther || !strings.Contains(hint, "continues by itself") {
			t.Errorf("code %d, hint %q: %v", code, hint, err)
		}
	})
}
