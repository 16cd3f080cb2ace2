package bubble_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// importFiles is a folder to import, by the files' names.
type importFiles map[string]string

func (w *loadWorld) importConfig(tenant string) importer.Config {
	credentials := map[string]string{}
	return importer.Config{Admin: sure(w.Open(sure(w.AdminCredential())(w.t)))(w.t), Tenant: tenant, Batch: 4, Parallel: 2, Load: true,
		Credentials: credentials, SaveCredential: func(tenant, credential string) error {
			credentials[tenant] = credential
			return nil
		}}
}

func (files importFiles) run(ctx context.Context, cfg importer.Config) (importer.Summary, error) {
	folder := fstest.MapFS{}
	for name, content := range files {
		folder[name] = &fstest.MapFile{Data: []byte(content)}
	}
	return importer.RunFolder(ctx, cfg, folder, "export")
}

// importedRows returns a tenant's export without its header and its versions.
func importedRows(t *testing.T, cfg importer.Config) string {
	var out bytes.Buffer
	sure(export.Tenant(t.Context(), cfg.Admin.WithCredential(cfg.Credentials[cfg.Tenant]), &out))(t)
	_, rows, _ := strings.Cut(out.String(), "\n")
	return regexp.MustCompile(`,"version":"\d+"`).ReplaceAllString(rows, "")
}

// messagesFile returns a CSV file of interleaved conversations. Each text has so many random bytes.
func messagesFile(messages, conversations, noiseBytes int) importFiles {
	var b strings.Builder
	b.WriteString("conversation,from,client_id,ts,text\n")
	noise, source := make([]byte, noiseBytes), rand.NewChaCha8([32]byte{})
	for i := range messages {
		_, _ = source.Read(noise)
		fmt.Fprintf(&b, "c%d,u%d,%d,%d,hi %s\n", i%conversations, i%4, i, 900_000_000+i, base64.StdEncoding.EncodeToString(noise))
	}
	return importFiles{"m.csv": b.String()}
}

func slackFiles(channels string) importFiles {
	const day = `[{"type":"message","user":"U2","ts":"900000002.000000","text":"reply","thread_ts":"900000001.000100",
		"attachments":[{"author_id":"U1","text":"quoted"}]},
	{"type":"message","user":"U1","ts":"900000001.000100","text":"hi","reply_count":2,"reactions":[{"name":"+1","users":["U2","U9"],"count":2}]},
	{"type":"message","subtype":"bot_message","username":"ci","ts":"900000004.000000","text":"green"}]`
	later := strings.ReplaceAll(day, "9000000", "9100000")
	return importFiles{"users.json": `[{"id":"U1","real_name":"Ada"},{"id":"U2","name":"bob"}]`, "channels.json": channels,
		"dms.json": `[{"id":"D1","members":["U1","U2"]}]`, "plans/1998-07-09.json": day, "C2/1998-11-02.json": later,
		"old/1998-11-02.json": later, "D1/1998-07-09.json": day}
}

func TestLoadedImportEqualsAppendedImport(t *testing.T) {
	const (
		header  = "conversation,from,client_id,ts,text\n"
		objects = `{"conversation":"a","from":"ada","client_id":"1","ts":"1998-07-09T16:00:01.5Z","text":"<é>","x":[1]}
			{"conversation":"b","from":"","client_id":"1","ts":900000000,"text":""}
			{"conversation":"a","from":"kim","client_id":"2","ts":900000002,"text":"b"}`
		plans = `[{"id":"C1","name":"plans","members":["U1","U2","U3"],"topic":{"value":"Tulips"}},`
		chat  = `{"name":"Team","type":"private_group","id":7,"messages":[
			{"id":1,"type":"message","date_unixtime":"900000000","from":"Ada","from_id":"user1","text":"hi",
				"reactions":[{"type":"emoji","emoji":"👍","count":1,"recent":[{"from":"Kim","from_id":"user3"}]}]},
			{"id":2,"type":"message","date_unixtime":"900000001","from":"Bob","from_id":"user2","text":"fwd","forwarded_from":"Eve"}]}`
	)
	type cfg = importer.Config
	slack := slackFiles(plans + `{"id":"C2","name":"plans","is_archived":true,"members":["U1"]},{"id":"C3","name":"empty"}]`)
	account := `{"personal_information":{"user_id":1,"first_name":"Ada"},"chats":{"list":[` + chat + "," +
		strings.NewReplacer("private_group", "personal_chat", `"id":7`, `"id":2`).Replace(chat) + "]}}"
	csv := messagesFile(40, 3, 0)
	cases := []struct {
		name     string
		files    importFiles
		set      func(*cfg)
		appended bool // the loader must leave it to the appends
	}{
		{name: "JSON", files: importFiles{"m": objects}, set: func(c *cfg) { c.Extra = importer.ExtraKeep }},
		{name: "JSON with members", files: importFiles{"m": objects},
			set: func(c *cfg) { c.Extra, c.Members, c.Times = importer.ExtraDrop, true, importer.TimesOriginal }},
		{name: "CSV", files: csv, set: func(c *cfg) { c.Members, c.Continue, c.Readmit, c.RemoveLeft, c.Clean = true, true, true, true, true }},
		{name: "CSV to sort", files: importFiles{"m": "Who,ts,text\nada,900000009,b\nada,900000009,b\nkim,900000001,a\n"}, set: func(c *cfg) {
			c.Sort, c.MakeIDs, c.Conversation, c.Columns, c.Times = true, true, "c", importer.Columns{"from": "Who"}, importer.TimesOriginal
		}},
		{name: "Slack", files: slack, set: func(c *cfg) { c.UserNames = true }},
		{name: "Slack with quotes", files: slack, set: func(c *cfg) { c.KeepQuotes, c.Times = true, importer.TimesOfImport }},
		{name: "Slack without further fields", files: slack, set: func(c *cfg) { c.Extra, c.Continue = importer.ExtraDrop, true }},
		{name: "Slack with only users", files: importFiles{"users.json": slack["users.json"], "channels.json": "[]"},
			set: func(c *cfg) { c.UserNames = true }},
		{name: "Telegram", files: importFiles{"result.json": chat}},
		{name: "Telegram with a given name", files: importFiles{"result.json": chat}, set: func(c *cfg) { c.Conversation = "given" }},
		{name: "Telegram's account", files: importFiles{"result.json": account}},
		{name: "one chat under two names", files: slackFiles(plans + `{"id":"C1","name":"old","members":["U4"]}]`),
			set: func(c *cfg) { c.Parallel = 1 }, appended: true},
		{name: "id of two senders", files: importFiles{"m": csv["m.csv"] + "c0,other,0,900001000,again\n"}, appended: true},
		{name: "id twice in a batch", files: importFiles{"m": header + "c,ada,1,900000000,a\nc,kim,1,900000001,b\n"}, appended: true},
		{name: "id twice of one sender", files: importFiles{"m": csv["m.csv"] + "c0,u0,0,900001000,again\n"},
			set: func(c *cfg) { c.Parallel = 1 }, appended: true},
	}
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		for i, c := range cases {
			var results [2]string
			for way, loads := range []bool{false, true} {
				config := w.importConfig(fmt.Sprintf("tenant-%d-%t", i, loads))
				if config.Load = loads; c.set != nil {
					c.set(&config)
				}
				summary, err := c.files.run(t.Context(), config)
				if err != nil && !c.appended {
					t.Fatalf("%s: %v", c.name, err)
				}
				if loaded := sure(w.admin.GetTenant(t.Context(), config.Tenant))(t).Origin != nil; loaded != (loads && !c.appended) {
					t.Errorf("%s: loaded: %t; %v", c.name, loaded, summary.Warnings)
				}
				var warnings []importer.Warning
				for _, warning := range summary.Warnings {
					if !strings.Contains(warning.Text, "filled by appends") {
						warnings = append(warnings, warning)
					}
				}
				summary.Warnings = warnings
				e, _ := errors.AsType[*importer.Error](err)
				result := fmt.Sprintf("%s\n%#v\n%s", sure(json.Marshal(summary))(t), e, importedRows(t, config))
				results[way] = strings.ReplaceAll(result, config.Tenant, "TENANT")
			}
			if strings.HasPrefix(c.name, "Slack w") && len(c.files) > 2 && !strings.Contains(results[1], `"labels":["thread:1"],"quiet":true`) {
				t.Errorf("%s: the loader has made no thread:\n%s", c.name, results[1])
			}
			if results[0] != results[1] {
				t.Errorf("%s: the appends give\n%s\nand the loader\n%s", c.name, results[0], results[1])
			}
		}
	})
}

func TestImportAfterALoadUndoesNothing(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		ctx, cfg := t.Context(), w.importConfig("")
		file := func(messages int, tenants ...string) importFiles {
			rows := "tenant,conversation,from,client_id,ts,text\n"
			for i := range messages {
				for _, tenant := range tenants {
					rows += fmt.Sprintf("%s,c%d,u%d,%d,%d,hi\n", tenant, i%2, i%3, i, 900_000_000+i)
				}
			}
			return importFiles{"m.csv": rows}
		}
		cfg.Members, cfg.Times, cfg.Progress = true, importer.TimesOriginal, new(importer.Progress)
		sure(file(12, "m").run(ctx, cfg))(t)
		if phase, read, done := cfg.Progress.Now(); phase != importer.PhaseStoring || read != 12 || done != 12 {
			t.Errorf("phase %d, %d read, %d done", phase, read, done)
		}
		cl := cfg.Admin.WithCredential(cfg.Credentials["m"])
		if inbox := sure(cl.InboxPage(ctx, "u1", client.InboxOptions{}))(t); len(inbox.Conversations) != 2 || inbox.TotalUnread != 0 {
			t.Errorf("%+v", inbox)
		}
		sure(cl.SetMembers(ctx, "c0", client.MemberChanges{Remove: []string{"u1"}}))(t)
		got := sure(file(20, "z", "m", "a").run(ctx, cfg))(t)
		want := importer.Counts{Tenants: 3, Conversations: 6, Messages: 60, Appended: 48, Duplicates: 12}
		if got.Counts != want || got.KeptOut.Count != 1 || fmt.Sprint(got.CreatedTenants) != "[z a]" || len(cfg.Credentials) != 3 {
			t.Errorf("%+v", got)
		}
	})
}

func TestInterruptedImportIsFinishedWithTheSameFile(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		file, cfg, whole := messagesFile(400, 7, 3000), w.importConfig("acme"), w.importConfig("whole")
		cfg.Members, whole.Members, cfg.Progress = true, true, new(importer.Progress)
		sure(file.run(t.Context(), whole))(t)
		w.Net.Narrow(w.ClientAddr(), w.Addr(1), 1<<20)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			for done := uint64(0); done == 0 && ctx.Err() == nil; _, _, done = cfg.Progress.Now() {
				time.Sleep(time.Millisecond)
			}
			cancel()
		}()
		_, err := file.run(ctx, cfg)
		if cancel(); !errors.Is(err, context.Canceled) || sure(w.admin.GetTenant(t.Context(), "acme"))(t).Phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING {
			t.Fatalf("the import has ended with %v", err)
		}
		_, err = messagesFile(10, 7, 0).run(t.Context(), cfg)
		fails(t, err, "an earlier import has not finished")
		_, err = importer.Run(t.Context(), cfg, strings.NewReader(file["m.csv"]))
		fails(t, err, "an earlier import has not finished")
		if got := sure(file.run(t.Context(), cfg))(t); got.Appended != 400 || importedRows(t, cfg) != importedRows(t, whole) {
			t.Errorf("the tenant differs from one that was not interrupted: %+v", got)
		}
	})
}

func TestImportsIntoOneNewTenantAtOnce(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		first := messagesFile(30, 3, 0)
		ended := make(chan error)
		for _, file := range []importFiles{first, first, {"m.csv": strings.ReplaceAll(first["m.csv"], "\nc", "\nd")}} {
			cfg := w.importConfig("acme")
			go func() { ended <- errorOf(file.run(t.Context(), cfg)) }()
		}
		must(t, errors.Join(<-ended, <-ended, <-ended))
		cfg := w.importConfig("acme")
		if got := sure(first.run(t.Context(), cfg))(t); got.Duplicates != 30 || strings.Count(importedRows(t, cfg), `"type":"record"`) != 60 {
			t.Errorf("%+v", got)
		}
	})
}

func TestLoadedImportKeepsAUsersLimitOfConversations(t *testing.T) {
	const limit = 10_000
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		cfg := w.importConfig("acme")
		cfg.Members = true
		bot := regexp.MustCompile(`,u\d,`).ReplaceAllString(messagesFile(limit+2, limit+2, 0)["m.csv"], ",bot,")
		got := sure(importFiles{"m.csv": bot}.run(t.Context(), cfg))(t)
		if got.Members != limit || len(got.Warnings) != 1 || got.Warnings[0].Count != 2 || !strings.Contains(got.Warnings[0].Text, `"bot" has as many`) {
			t.Errorf("%+v", got)
		}
	})
}

func TestImportThatDoesNotFitLeavesRoomForOthers(t *testing.T) {
	const room = 20 << 20
	disks := bubbletest.SmallDisks{}
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		ctx, cfg, large := t.Context(), w.importConfig("acme"), messagesFile(250, 5, 100<<10)
		neighbour := &bubbletest.Filler{T: t, Store: sure(w.Tenant(ctx, "neighbour"))(t)}
		disks.Leave(t, room)
		_, err := large.run(ctx, cfg)
		if full, ok := errors.AsType[*rpcerr.DiskFullError](err); !ok || full.NeededBytes < room || full.FreeBytes == 0 || full.FreeBytes > room {
			t.Fatalf("the import has ended with %v", err)
		}
		if _, err := w.admin.GetTenant(ctx, "acme"); status.Code(err) != codes.NotFound {
			t.Fatalf("the refusal has left a tenant: %v", err)
		}

		cfg.Load = false
		sure(messagesFile(5, 5, 100<<10).run(ctx, cfg))(t)
		got, err := large.run(ctx, cfg)
		time.Sleep(2 * time.Second)
		full, ok := errors.AsType[*rpcerr.DiskFullError](err)
		if left := disks.Room(t); !ok || full.NeededBytes <= full.FreeBytes || left < 1<<20 || got.Appended < 20 {
			t.Fatalf("%d appended messages have left %d KiB, and the import has ended with %v", got.Appended, left>>10, err)
		}
		must(t, neighbour.Put())
	}, disks.Amend)
}

// The cluster gives no standby to a tenant that was loaded.
func TestImportedTenantGetsAStandbyAfterAddAll(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := asSite(t, sure(bubble.New(t.Context(), 1, options(t)))(t)), t.Context()
		east, _, _ := pairWithNeighbor(t, c.Cluster, c.admin)
		w := &loadWorld{t: t, Cluster: c.Cluster}
		during := w.importConfig("during")
		during.SaveCredential = func(string, string) error { return addStandby(t, c.admin, &vipkvpb.TenantChoice{All: true}) }
		if got := sure(messagesFile(30, 3, 0).run(ctx, w.importConfig("before")))(t); len(got.Warnings) > 0 {
			t.Errorf("without add --all: %v", got.Warnings)
		}
		if got := sure(messagesFile(30, 3, 0).run(ctx, during))(t); !strings.Contains(fmt.Sprint(got.Warnings), "vipkv standby add") {
			t.Errorf("with add --all during the load: %v", got.Warnings)
		}
		sure(messagesFile(30, 3, 0).run(ctx, w.importConfig("csv")))(t)
		sure(slackFiles("[]").run(ctx, w.importConfig("slack")))(t)
		bubbletest.AwaitPaired(t, east, "csv", "primary following;")
		bubbletest.AwaitPaired(t, east, "slack", "primary following;")
	})
}

func TestImportStopsAtTheDefaultQuota(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		ctx := t.Context()
		sure(w.admin.SetDefaultQuota(ctx, client.QuotaChange{StorageBytes: new(uint64(128 << 10))}))(t)
		sure(messagesFile(30, 3, 0).run(ctx, w.importConfig("small")))(t)
		if sure(w.admin.GetTenant(ctx, "small"))(t).Origin == nil {
			t.Error("a tenant that fits was not loaded")
		}
		w.Net.Narrow(w.ClientAddr(), w.Addr(1), 64<<10) // the nodes need a moment to see that a tenant is full
		_, err := messagesFile(400, 7, 3000).run(ctx, w.importConfig("large"))
		if _, full := errors.AsType[*rpcerr.QuotaFullError](err); !full {
			t.Errorf("the import has ended with %v", err)
		}
	})
}
