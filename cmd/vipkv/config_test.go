package main

import (
	"bytes"
	"context"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

// Scripts wait for exit code 0 of vipkv status between two restarts.
func TestUpgradeAndPinsAreNoProblems(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out}
	err := a.showStatus(&vipkvpb.StatusResponse{ClusterVersion: 1, PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{
		{Id: 1, NewestVersion: 2, Pins: map[string]string{"lost-after": "5m", "cache-bytes": "1GiB"}}, {Id: 2}}}, nil)
	want := "cluster version: 1; an upgrade is not finished: see vipkv upgrade status\n" +
		"setting lost-after: pinned to 5m on node 1\nplacement"
	if err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("%v:\n%s", err, out.String())
	}
}

func TestFinishNeedsConsent(t *testing.T) {
	for _, yes := range []bool{false, true} {
		var warning bytes.Buffer
		a := &app{in: strings.NewReader("y\n"), err: &warning}
		err := a.confirmUpgrade(t.Context(), &vipkvpb.Upgrade{Version: 1, Available: 2}, yes)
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
		err := (&app{json: true}).awaitUpgrade(ctx, nil, u, time.Now().Add(time.Hour))
		if code, hint := explain(err); code != exitOther || !strings.Contains(hint, "continues by itself") {
			t.Errorf("code %d, hint %q: %v", code, hint, err)
		}
	})
}
