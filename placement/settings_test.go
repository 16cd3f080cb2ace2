package placement

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newUpgraded(t *testing.T) *upgrading {
	u := newUpgrading(t)
	u.install(1, 2, 3)
	u.finish()
	u.rounds(1, 2, 3)
	return u
}

// set changes settings, given as NAME=VALUE, or as NAME for a reset.
func (u *upgrading) set(changes ...string) (*vipkvpb.Settings, error) {
	req := &vipkvpb.ChangeSettingsRequest{Values: map[string]string{}}
	for _, c := range changes {
		if name, value, ok := strings.Cut(c, "="); ok {
			req.Values[name] = value
		} else {
			req.Defaults = append(req.Defaults, name)
		}
	}
	return u.driver.ChangeSettings(u.t.Context(), req)
}

func (u *upgrading) setting(name string) *vipkvpb.Setting {
	u.t.Helper()
	all, err := u.driver.Settings()
	if err != nil {
		u.t.Fatal(err)
	}
	return all.Settings[slices.IndexFunc(all.Settings, func(s *vipkvpb.Setting) bool { return s.Name == name })]
}

func TestSettingsNeedTheirGate(t *testing.T) {
	u := newUpgrading(t)
	u.install(1, 2, 3)
	_, err := u.set("lost-after=5m")
	if _, closed := errors.AsType[*version.ClosedError](err); !closed || u.state.data[settingsKey] != nil {
		t.Errorf("a change at version 1: %v", err)
	}
}

func TestBadSettingsChangeNothing(t *testing.T) {
	u := newUpgraded(t)
	u.infos[2].Pins = map[string]string{"lost-after": "4s"}
	u.infos[3].StartedWith = map[string]string{"heartbeat-interval": "10s"}
	u.report(2, 3)
	before, _ := u.driver.Settings()
	for want, changes := range map[string][]string{
		"unknown setting":         {"split-bytes=1GiB", "lost=5m"},
		"at least 1s":             {"history=1h", "lost-after=1ms"},
		"both set and reset":      {"history=1h", "history"},
		"two heartbeat-intervals": {"heartbeat-interval=20s", "lost-after=30s"},
		"with the pins of node 2": {"heartbeat-interval=3s"},
		"until node 3 restarts":   {"lost-after=10s"},
	} {
		_, err := u.set(changes...)
		if after, _ := u.driver.Settings(); err == nil || !strings.Contains(err.Error(), want) || !gproto.Equal(before, after) {
			t.Errorf("%v: %v, want %q", changes, err, want)
		}
	}
}

func TestSettingsReachNodesAndSurviveFailover(t *testing.T) {
	u := newUpgraded(t)
	u.infos[2].Pins = map[string]string{"history": "1h"}
	u.rounds(2)
	for range 2 { // the second call is a retry
		got, err := u.set("history=7200s", "lost-after=5m")
		if err != nil || got.Revision != 1 || len(got.History) != 2 {
			t.Fatalf("%v, %v", got, err)
		}
	}
	u.failOver()
	u.rounds(1, 2)
	u.report(3)
	if got, _ := u.driver.Settings(); !slices.Equal(got.Behind, []uint64{3}) {
		t.Errorf("behind: %v", got.Behind)
	}
	if s := u.setting("history"); s.Value != "2h" || len(s.Pins) != 1 || !slices.Equal(s.Restart, []uint64{1, 3}) {
		t.Errorf("history: %v", s)
	}
	for i := range settingChangesMax {
		if _, err := u.set("requests-max=" + strconv.Itoa(10+i)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := u.set("lost-after")
	if err != nil || len(got.History) != settingChangesMax || got.History[settingChangesMax-1].Before != "5m" ||
		u.setting("lost-after").Value != "1m" {
		t.Errorf("after a reset: %v, %v", got, err)
	}
}

// A save that was reported as failed may have taken effect. Its values must not appear at the next failover.
func TestFailedChangeOfSettingsDoesNotReturn(t *testing.T) {
	u := newUpgraded(t)
	u.state.set(errors.New("no answer"), nil)
	if _, err := u.set("lost-after=5m"); err == nil {
		t.Fatal("the change succeeded without a save")
	}
	u.state.set(nil, nil)
	kv, err := encodeRecord(nil, nextRevision(u.driver.mu.act.settings, map[string]string{"lost-after": "5m"}, 1))
	if err != nil {
		t.Fatal(err)
	}
	u.state.data[settingsKey] = kv.Value
	u.rounds(1)
	u.failOver()
	if s := u.setting("lost-after"); s.Changed {
		t.Errorf("after the failover: %v", s)
	}
}

func TestNodeWithRareHeartbeatsStaysLive(t *testing.T) {
	u := newUpgraded(t)
	u.infos[3].StartedWith = map[string]string{"heartbeat-interval": "10s"}
	u.report(1, 2, 3)
	for range 20 {
		u.clock.add(500)
		u.driver.Tick()
	}
	if got, _ := u.driver.UpgradeStatus(); got.Nodes[1].Live || !got.Nodes[2].Live {
		t.Errorf("after 10 s of silence: %v", got.Nodes)
	}
}
