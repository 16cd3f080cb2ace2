package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// threadedExport returns an export with some of these messages.
func threadedExport(first, end int) map[string]string {
	messages := []string{
		`{"user":"U1","ts":"1700000001.000000","text":"root","thread_ts":"1700000001.000000"}`,
		`{"user":"U2","ts":"1700000002.000000","text":"early","thread_ts":"1700000001.000000"}`,
		`{"user":"U2","ts":"1700000003.000000","text":"orphan","thread_ts":"1600000000.000000"}`,
		`{"user":"U1","ts":"1700000004.000000","text":"other","reply_count":1}`,
		`{"bot_id":"B1","ts":"1700000005.000000","text":"near","thread_ts":"1700000004.000000"}`,
		`{"user":"U1","ts":"1700000006.000000","text":"loud","thread_ts":"1700000001.000000","subtype":"thread_broadcast"}`,
	}
	return map[string]string{"channels.json": `[{"id":"C1","name":"c","members":["U1","U2"]}]`,
		"c/2023-11-14.json": "[" + strings.Join(messages[first:end], ",") + "]"}
}

func (c *importCase) expectThreads(want string) {
	c.t.Helper()
	var got string
	for _, r := range must(c.client("acme").Latest(c.t.Context(), "c", 100)) {
		if r.Labels != nil || r.Quiet {
			got += fmt.Sprintf("%d %v %t; ", r.Seq, r.Labels, r.Quiet)
		}
	}
	if got != want {
		c.t.Errorf("the replies are %s, want %s", got, want)
	}
}

func TestSlackRepliesBecomeThreads(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Tenant = "acme"
	if got := must(c.runFolder(folderOf(threadedExport(0, 6)))); strings.Count(fmt.Sprint(got.Warnings), noRootWarning) != 1 {
		t.Error(got.Warnings)
	}
	c.expectThreads("2 [thread:1] true; 5 [thread:4] true; 6 [thread:1] false; ")

	must(c.client("acme").SetMembers(t.Context(), "c", client.MemberChanges{Remove: []string{"U1", "U2"}}))
	must(c.client("acme").DeleteStream(t.Context(), "c", nil))
	c.cfg.ReimportDeleted = true
	must(c.runFolder(folderOf(threadedExport(0, 6))))
	c.expectThreads("8 [thread:7] true; 11 [thread:10] true; 12 [thread:7] false; ")
}

// Without the gate, an import stores what release 0.7.0 has stored.
func TestRepliesWithoutThreadsAreRecognised(t *testing.T) {
	for _, first := range []int{0, 1} { // the later export may lack the root
		c := newImportCase(t)
		c.cfg.Tenant, c.cfg.clusterVersion = "acme", uint32(version.Threads-1)
		if got := must(c.runFolder(folderOf(threadedExport(0, 4)))); !strings.Contains(fmt.Sprint(got.Warnings), "stores threads only after") {
			t.Error(got.Warnings)
		}
		c.expectThreads("")
		c.cfg.Continue, c.cfg.clusterVersion = first > 0, 0
		if got := must(c.runFolder(folderOf(threadedExport(first, 6)))); got.Appended != 2 || got.Duplicates != uint64(4-first) {
			t.Errorf("%+v", got)
		}
		c.expectThreads("5 [thread:4] true; 6 [thread:1] false; ")
	}
}
