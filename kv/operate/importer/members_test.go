package importer

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
)

func TestArchivedChannelWithoutMembers(t *testing.T) {
	c := newExportCase(t)
	c.load(files{"channels.json": `[{"id":"C1","name":"open","is_archived":true,"members":[]}]`, "open/2023-11-14.json": dayOf("U1", 0),
		"groups.json": `[{"id":"G1","name":"closed","is_archived":true,"members":[]}]`, "closed/2023-11-14.json": dayOf("U1", 0)},
		"[groups.json, line 1: the conversation has no members")
	c.expectRooms(map[string]string{"open": "1 U1(read-only)", "closed": "1"})
}

func TestSubscriberOfAChannelIsReadOnly(t *testing.T) {
	c, post := newExportCase(t), `{"id":1,"date_unixtime":"1700000000","from_id":"channel5","text":"hi"}`
	c.load(telegramFiles(accountOf(1, chatOf("News", "public_channel", 5, post), chatOf("Talk", "public_supergroup", 6, post))), "[]")
	c.expectRooms(map[string]string{"News (5)": "1 user1(read-only)", "Talk (6)": "1 user1"})
}

func TestUserAtTheLimitOfConversationsIsLeftOut(t *testing.T) {
	c := newExportCase(t)
	c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
		if call.Method == "SetMembers" && strings.Contains(fmt.Sprint(call.Request), "BOT") {
			return rpcerr.TooLarge(`number of conversations of the user "BOT"`, 10_001, 10_000)
		}
		return nil
	})
	export := files{"dms.json": `[{"id":"D1","members":["BOT","U1"]}]`, "D1/2023-11-14.json": dayOf("BOT", 0)}
	if got := c.load(export, `the user "BOT" has as many`); got.Members != 1 {
		t.Errorf("%+v", got)
	}
	c.load(export, `the user "BOT" has as many`)
	c.expectRooms(map[string]string{"D1": "1 U1"})
	c.cluster.Before(nil)
	c.load(export, "[]")
	c.expectRooms(map[string]string{"D1": "1 BOT U1"})
}

func TestAuthorsOfCSVAndJSONCanBeErased(t *testing.T) {
	const csv = table + "acme,c,kim,0,1699999999,hello\nacme,c,ada,1,1700000000,hi\n"
	const json = `{"tenant":"acme","conversation":"c","from":"kim","client_id":"0","ts":1699999999,"text":"hello"}` + "\n" + object
	for _, file := range []string{csv, json} {
		for _, times := range []Times{TimesDefault, TimesOriginal} {
			c := newImportCase(t)
			c.cfg.Times = times
			c.expect(file, 2, 0, 0)
			cl := c.client("acme")
			must(cl.EraseUser(t.Context(), "ada", client.EraseOptions{}))
			for _, c.cfg.Continue = range []bool{false, true} { // the text does not come back
				c.expect(file, 0, 2, 1)
			}
			if got := must(cl.Latest(t.Context(), "c", 9)); len(got) != 2 || got[0].Sender != "kim" || len(got[1].Body) != 0 {
				t.Errorf("%+v", got)
			}
		}
	}
}

func TestRecordsWithoutASenderArePointedOut(t *testing.T) {
	c := newExportCase(t)
	c.cfg.clusterVersion = uint32(version.Push) - 1
	c.load(files{"m.json": object}, "the cluster is too old to store the message's sender")
	c.cfg.clusterVersion = 0
	for _, c.cfg.Continue = range []bool{false, true} {
		c.load(files{"m.json": object}, "imported before without its sender")
	}
	c.load(files{"m.csv": table + "acme,c," + strings.Repeat("a", userBytesMax+1) + ",2,1700000000,hi\n"}, "gets no sender")
}
