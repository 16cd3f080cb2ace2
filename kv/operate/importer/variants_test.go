package importer

import (
	"archive/zip"
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has exports of older versions, and files that other tools have rewritten.

// saidLocally returns a message as Telegram wrote it before May 2021.
func saidLocally(id, from int, date string) string {
	return fmt.Sprintf(`{"id":%d,"date":%q,"from":"x","from_id":%d,"text":"hi"}`, id, date, from)
}

func TestShiftedIDsOfTelegram(t *testing.T) {
	const shift, date = 1 << 32, "2020-06-01T12:00:00"
	for name, test := range map[string]struct{ message, sender, room string }{
		"only the chat's id":       {saidLocally(1, 1, date), "user1", "1 user1 user2"},
		"the senders too":          {saidLocally(1, shift+1, date), "user1", "1 user1 user2"},
		"a channel as the sender":  {saidLocally(1, 2*shift+7, date), "channel7", "1 user1 user2"},
		"a new user's id is large": {said(1, shift+2, "hi"), "user4294967298", "1 user1 user4294967298"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newExportCase(t)
			c.cfg.Zone = time.UTC
			c.load(telegramFiles(accountOf(1, chatOf("Kim", "personal_chat", shift+2, test.message))), "[]")
			c.expectRooms(map[string]string{"Kim (4294967298)": test.room})
			if got := must(c.client("acme").Latest(t.Context(), "Kim (4294967298)", 1))[0].Sender; got != test.sender {
				t.Errorf("the sender is %s", got)
			}
		})
	}
}

func TestHourThatOccursTwiceKeepsItsOrder(t *testing.T) {
	for zone, test := range map[string]struct{ day, local, want string }{
		"Europe/Berlin":    {"2019-10-27", "01:59 02:40 02:10 02:45 03:00", "1 23:59 2 00:40 3 01:10 4 01:45 5 02:00 "},
		"America/New_York": {"2019-11-03", "01:40 01:10", "1 05:40 2 06:10 "},
	} {
		var messages []string
		for i, clock := range strings.Fields(test.local) {
			messages = append(messages, saidLocally(i+1, 1, test.day+"T"+clock+":00"))
		}
		c, got := newExportCase(t), ""
		c.cfg.Zone = must(time.LoadLocation(zone))
		c.load(telegramFiles(chatOf("g", "private_group", 5, messages...)), "[]")
		for _, r := range must(c.client("acme").Latest(t.Context(), "g", 9)) {
			got += r.ClientID + r.OriginalTime.UTC().Format(" 15:04 ")
		}
		if got != test.want {
			t.Errorf("%s: %s", zone, got)
		}
	}
}

func TestRecordWithTheOtherReadingOfItsHourIsRecognised(t *testing.T) {
	c := newExportCase(t)
	c.cfg.Credentials["acme"], c.cfg.Zone = c.cluster.Tenant("acme"), must(time.LoadLocation("Europe/Berlin"))
	late := time.Date(2019, 10, 27, 1, 40, 0, 0, time.UTC)
	must(c.client("acme").Import(t.Context(), "g", []client.Record{{ClientID: "1", Sender: "user1", OriginalTime: late,
		Body: must(encodeBody("x", late.Unix(), "hi", nil))}}, client.AppendOptions{}))
	c.expect(chatOf("g", "private_group", 5, saidLocally(1, 1, "2019-10-27T02:40:00")), 0, 1, 0)
}

func TestRewrittenFiles(t *testing.T) {
	sorted := `{"id":2,"messages":[` + said(1, 1, "a") + `],"name":"Kim","type":"personal_chat"}`
	members := strings.Repeat("\n            \"U0123456789\",", membersMax-1) + `"U1"`
	for want, export := range map[string]files{
		"Kim (2) has user1 \nKim (2) has user2 Kim\n[] [] error: <nil>": telegramFiles(sorted),
		"12.0 is another id":                          {"m.csv": table + "acme,c,42.0,1,1700000000,hi\n"},
		"owner is named after the chats":              telegramFiles(`{"chats":{"list":[` + sorted + `]},"personal_information":{"user_id":1}}`),
		"this is no export of Slack or Telegram, but": {"c.json": `{"channel_id":"C1","name":"c","messages":` + dayOf("U1", 0) + "}"},
		"contain a token of the export":               slackChannelOf(slackMessage("U1", 0, "", `,"file":{"url_private":"/a?t=xoxe-1"}`)),
		`line 1: "# tickets" comes before the JSON`:   {"m.jsonl": "# tickets\n" + object},
		"line 1: \"```json\" comes before the JSON":   {"m.json": "```json\n[\n" + object + "\n]\n```"},
		"c has U1 \n[] [] error: <nil>":               {"channels.json": `[{"name":"c","members":[` + members + `]}]`, "c/2023-11-14.json": dayOf("U1", 0)},
		"its list of members, is longer":              {"channels.json": `[{"members":[` + strings.Repeat(" ", listedBytesMax) + `]}]`},
	} {
		if got := describeChat(reader{}, func(r *reader) error { return r.readFolder(folderOf(export), "top") }); !strings.Contains(got, want) {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}

func TestArchivesThatWindowsHasPacked(t *testing.T) {
	for path, want := range map[string]string{
		`中文\2023-11-14.json`:               "中文 has U1 \n[] [] error: <nil>",
		"\xd6\xd0\xce\xc4/2023-11-14.json": "error: the names of the archive's files are not in UTF-8",
	} {
		var b bytes.Buffer
		w := zip.NewWriter(&b)
		must(must(w.Create("channels.json")).Write([]byte(`[{"name":"中文"}]`)))
		must(must(w.Create(path)).Write([]byte(dayOf("U1", 0))))
		must(0, w.Close())
		folder := must(OpenZip(bytes.NewReader(b.Bytes()), int64(b.Len())))
		if got := describeChat(reader{}, func(r *reader) error { return r.readFolder(folder, "top") }); !strings.Contains(got, want) {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}
