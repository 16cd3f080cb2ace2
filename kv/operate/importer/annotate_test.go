package importer

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
)

const (
	// U9 is no member, and has written nothing.
	reactedDay = `[{"type":"message","user":"U1","ts":"1700000001.000000","text":"one",
		"reactions":[{"name":"+1","users":["U2","U9"],"count":3},{"name":"tada","users":["U2"],"count":1}]},
		{"type":"message","user":"U1","ts":"1700000002.000000","text":"two","reactions":[{"name":"eyes","users":["U1"],"count":1}]}]`
	reactedMessage = `{"id":1,"type":"message","date_unixtime":"1700000000","from_id":"user1","text":"hi","reactions":[
		{"type":"emoji","count":7,"emoji":"👍","recent":[{"from":"Bob","from_id":"user2","date":"2023-11-14T23:00:00"}]},
		{"type":"custom_emoji","count":1,"document_id":"stickers/cat (1).webp","recent":[{"from":"Bob","from_id":"user2"}]},
		{"type":"custom_emoji","count":1,"document_id":"(File not included.)","recent":[{"from":null,"from_id":"user3"}]},
		{"type":"paid","count":5}]}`
	gardenTitle = `{"title":"garden","topic":"<Tulips>"}`
)

func reactedExport(topic string) files {
	return files{"channels.json": fmt.Sprintf(`[{"id":"C1","name":"garden","members":["U1","U2"],"topic":{"value":%q}}]`, topic),
		"garden/2023-11-14.json": reactedDay}
}

// expectAnnotations compares the title of a conversation, and then its reactions. It returns the first body.
func (c *importCase) expectAnnotations(name string, want ...string) string {
	c.t.Helper()
	page := must(c.client("acme").Read(c.t.Context(), name, client.ReadOptions{Annotations: true}))
	got := []string{string(page.Annotation.Value)}
	for _, r := range page.Records {
		for _, a := range r.Annotations {
			got = append(got, fmt.Sprintf("%d %s %s", r.Seq, a.User, a.Value))
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("the annotations of %s are %q, want %q", name, got, want)
	}
	return string(page.Records[0].Body)
}

func TestSlackReactionsAndTitles(t *testing.T) {
	c, export := newExportCase(t), reactedExport("<Tulips>")
	export["mpims.json"], export["mpdm-ada--bob-1/2023-11-14.json"] = `[{"id":"G1","name":"mpdm-ada--bob-1","members":["U1"]}]`, dayOf("U1", 1)
	for _, c.cfg.DryRun = range []bool{true, false} {
		if got := c.load(export, "[]"); got.Annotations != 4 {
			t.Errorf("%+v", got)
		}
	}
	body := c.expectAnnotations("garden", gardenTitle, "1 U2 :+1: :tada:", "1 U9 :+1:", "2 U1 :eyes:")
	if !strings.HasSuffix(body, `"reactions":[{"count":3,"name":"+1"},{"count":1,"name":"tada"}]}`) {
		t.Error(body)
	}
	c.expectAnnotations("mpdm-ada--bob-1", "")
}

func TestTelegramReactionsAndTitles(t *testing.T) {
	c := newExportCase(t)
	c.load(telegramFiles(accountOf(1, chatOf("Team", "private_group", 5, reactedMessage), chatOf("Bob", "personal_chat", 2, reactedMessage))), "[]")
	for name, title := range map[string]string{"Team (5)": `{"title":"Team"}`, "Bob (2)": ""} {
		body := c.expectAnnotations(name, title, "1 user2 👍 :cat_(1):", "1 user3 :custom_emoji:")
		if strings.Contains(body, "Bob") || strings.Contains(body, "user2") || !strings.Contains(body, `"count":7`) {
			t.Error(body)
		}
	}
}

// Wherever an import ends, the next one completes it. Later ones bring back no reaction that was withdrawn or erased.
func TestRepeatedImportFinishesReactionsAndUndoesNothing(t *testing.T) {
	for _, continues := range []bool{false, true} {
		for allowed := range int32(4) {
			c, export := newExportCase(t), reactedExport("<Tulips>")
			c.cfg.Continue, c.cfg.Batch = continues, 1+int(allowed%2)
			var calls atomic.Int32
			c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
				if call.Method == "Annotate" && calls.Add(1) > allowed {
					return rpcerr.Invalid("user", "the import ends here")
				}
				return nil
			})
			if _, err := c.runFolder(folderOf(export)); err == nil {
				t.Fatal("was not interrupted")
			}
			c.cluster.Before(nil)
			if allowed < 3 { // the fourth call sets the title
				c.load(export, "repeat those erasures")
			} else {
				c.load(export, "[]")
			}
			c.expectAnnotations("garden", gardenTitle, "1 U2 :+1: :tada:", "1 U9 :+1:", "2 U1 :eyes:")

			must(c.client("acme").EraseUser(t.Context(), "U9", client.EraseOptions{}))
			must(c.client("acme").Annotate(t.Context(), "garden", "U1", 2, nil, client.AnnotateOptions{}))
			export["garden/2023-11-15.json"] = `[{"type":"message","user":"U1","ts":"1700090000.000000","text":"3","reactions":[{"name":"new","users":["U2"]}]}]`
			c.load(export, "[]")
			c.expectAnnotations("garden", gardenTitle, "1 U2 :+1: :tada:", "3 U2 :new:")
		}
	}
}

func TestLaterExportUpdatesOnlyAnImportedTitle(t *testing.T) {
	c := newExportCase(t)
	c.cfg.Extra = ExtraDrop
	c.load(reactedExport("Roses"), "[]")
	c.load(reactedExport("<Tulips>"), "[]")
	c.expectAnnotations("garden", gardenTitle)
	must(c.client("acme").Annotate(t.Context(), "garden", "", 0, []byte("ours"), client.AnnotateOptions{}))
	c.load(reactedExport("Weeds"), "[]")
	c.expectAnnotations("garden", "ours")
}

// Without original times, a body that differs would be a conflict.
func TestImportFromBeforeTheUpgradeIsRepeated(t *testing.T) {
	c := newExportCase(t)
	c.cfg.Times, c.cfg.clusterVersion = TimesOfImport, uint32(version.Annotations-1)
	c.load(reactedExport("<Tulips>"), "(vipkv upgrade finish), so the reactions stay in the body")
	if body := c.expectAnnotations("garden", ""); !strings.Contains(body, `[{"name":"+1","users":["U2","U9"],"count":3},`) {
		t.Error(body)
	}
	c.cfg.clusterVersion = 0
	c.load(reactedExport("<Tulips>"), "imported before with the users of its reactions")
	c.expectAnnotations("garden", gardenTitle)
}

func TestAnnotationsAtTheirLimits(t *testing.T) {
	var crowd []string
	for i := range reactorsMax + 1 {
		crowd = append(crowd, fmt.Sprint("U", i))
	}
	users, longest := must(json.Marshal(crowd)), strings.Repeat("x", reactionBytesMax-2)
	for _, tc := range []struct {
		reactions, topic, warning string
		stored                    uint64 // with the title
	}{
		{fmt.Sprintf(`[{"name":"a","users":%s}]`, users), "", "more than 1000 users", 1001},
		{fmt.Sprintf(`[{"name":%q,"users":%s}]`, longest, must(json.Marshal(crowd[100:1000]))), "", "as many reactions as a record holds", 810},
		{fmt.Sprintf(`[{"name":%q,"users":["U1"]},{"name":"a","users":["U1"]}]`, longest), "", "may have 256 bytes", 2},
		{`[{"name":"a","users":["",null,"U1"]}]`, "", "needs a user's id", 2},
		{`[{"name":"a","users":"U1"}]`, "", "has an unknown form", 1},
		{`null`, strings.Repeat("花\n", 2000), "cut to the 4096 bytes", 1},
	} {
		export := reactedExport(tc.topic)
		export["garden/2023-11-14.json"] = `[{"type":"message","user":"U1","ts":"1700000001.000000","reactions":` + tc.reactions + `}]`
		if got := newExportCase(t).load(export, tc.warning); got.Annotations != tc.stored {
			t.Errorf("%s: %d annotations, want %d", tc.warning, got.Annotations, tc.stored)
		}
	}
}
