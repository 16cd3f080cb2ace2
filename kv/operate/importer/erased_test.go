package importer

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func TestErasedFirstMessagesDoNotComeBack(t *testing.T) {
	const file = table + "acme,c,ada,1,1700000000,a\nacme,c,ada,2,1700000001,b\nacme,c,kim,3,1700000002,c\n"
	for _, times := range []Times{TimesDefault, TimesOriginal} {
		c := newExportCase(t)
		c.cfg.Times = times
		c.expect(file, 3, 0, 0)
		c.cfg.Times = TimesDefault
		must(c.client("acme").EraseUser(t.Context(), "ada", client.EraseOptions{}))
		c.expect(file, 0, 3, 2)
		must(c.client("acme").EraseUser(t.Context(), "kim", client.EraseOptions{}))
		c.expectMismatch(file, "the record was redacted")
		c.cfg.AssumeImported = true
		c.expect(file, 0, 3, 3)
	}
}

func TestErasedRecordWithTheOtherReadingOfItsHourDoesNotComeBack(t *testing.T) {
	c := newExportCase(t)
	c.cfg.Credentials["acme"], c.cfg.Zone = c.cluster.Tenant("acme"), must(time.LoadLocation("America/New_York"))
	cl, at := c.client("acme"), time.Date(2019, 11, 3, 5, 40, 0, 0, time.UTC)
	must(cl.Import(t.Context(), "g", []client.Record{
		{ClientID: "2", Sender: "user2", OriginalTime: at.Add(-30 * time.Minute), Body: []byte("{}")},
		{ClientID: "1", Sender: "user1", OriginalTime: at, Body: must(encodeBody("x", at.Unix(), "hi", nil))}}, client.AppendOptions{}))
	must(cl.EraseUser(t.Context(), "user2", client.EraseOptions{}))
	c.expect(chatOf("g", "private_group", 5, saidLocally(1, 1, "2019-11-03T01:40:00"), saidLocally(2, 2, "2019-11-03T01:10:00")), 0, 2, 1)
}
