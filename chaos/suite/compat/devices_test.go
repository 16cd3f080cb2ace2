package compat_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

var sdks = flag.String("sdks", "", "for TestWriteUserFiles: the folder bin/.clients of the writer's make dist-clients")

// device has the states that one SDK has stored for the user dora.
type device struct {
	Sync   json.RawMessage `json:"sync"`
	Follow json.RawMessage `json:"follow"`
}

// addDevices returns a device for each SDK. All have missed an edit, a message and a removal.
func addDevices(t *testing.T, user *client.Client, endpoint, credential string) map[string]device {
	ctx := t.Context()
	send := func(room, body string) {
		_, err := user.Send(ctx, room, "dora", client.Record{Body: []byte(body)}, client.SendOptions{})
		must(t, err)
	}
	for _, room := range []string{"device/busy", "device/left", "device/安静"} {
		_, err := user.SetMembers(ctx, room, client.MemberChanges{Record: &client.Record{Body: []byte("made")},
			Set: []client.Member{{User: "dora", Data: []byte{0xff}}}})
		must(t, err)
		send(room, "seen")
	}

	var synced client.SyncState
	var followed client.FollowState
	describeUpdates(t, user.Sync(ctx, "dora", &synced, client.SyncOptions{}))
	followUntilLive(t, user, &followed)
	ofGo, err := json.Marshal(map[string]any{"sync": synced, "follow": followed})
	must(t, err)
	run := func(program, script string) []byte {
		cmd := exec.CommandContext(ctx, program, filepath.Join("../../../kv/client", script), endpoint, credential, *sdks)
		cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+filepath.Join(*sdks, "python/src")), t.Output()
		out, err := cmd.Output()
		must(t, err)
		return bytes.TrimSpace(out)
	}
	var devices map[string]device
	must(t, json.Unmarshal(fmt.Appendf(nil, `{"go": %s, "typescript": %s, "python": %s}`, ofGo, run("node", "typescript/test/sample.mjs"),
		run(filepath.Join(*sdks, "python-env/bin/python"), "python/tests/sample.py")), &devices))

	page, err := user.Read(ctx, "device/busy", client.ReadOptions{Reverse: true, Limit: 1})
	must(t, err)
	page.Records[0].Body = []byte("edited")
	_, err = user.Edit(ctx, "device/busy", "dora", page.Records[0])
	must(t, err)
	send("device/busy", "new")
	_, err = user.SetMembers(ctx, "device/left", client.MemberChanges{Remove: []string{"dora"}})
	must(t, err)
	return devices
}

// checkDevices checks that each device gets what it has missed, and loads nothing anew.
func checkDevices(t *testing.T, user *client.Client, devices map[string]device) {
	for sdk, d := range devices {
		var synced client.SyncState
		var followed client.FollowState
		must(t, errors.Join(json.Unmarshal(d.Sync, &synced), json.Unmarshal(d.Follow, &followed)))
		for call, got := range map[string][]string{
			"Sync":        describeUpdates(t, user.Sync(t.Context(), "dora", &synced, client.SyncOptions{})),
			"FollowInbox": followUntilLive(t, user, &followed),
		} {
			if want := []string{"device/busy: edited", "device/busy: new", "device/left is left"}; !slices.Equal(got, want) {
				t.Errorf("%s with the state of %s yields %q, want %q", call, sdk, got, want)
			}
		}
	}
}

func followUntilLive(t *testing.T, user *client.Client, state *client.FollowState) []string {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	return describeUpdates(t, user.FollowInbox(ctx, "dora", state, client.FollowOptions{OnLive: cancel}))
}

func describeUpdates(t *testing.T, updates iter.Seq2[client.Update, error]) (got []string) {
	for u, err := range updates {
		if errors.Is(err, context.Canceled) {
			break
		}
		if must(t, err); u.Left {
			got = append(got, u.Stream+" is left")
		} else if u.Reset {
			got = append(got, u.Stream+" is reset")
		}
		for _, r := range u.Records {
			got = append(got, fmt.Sprintf("%s: %s", u.Stream, r.Body))
		}
	}
	slices.Sort(got)
	return got
}
