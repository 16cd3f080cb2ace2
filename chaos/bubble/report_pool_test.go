package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func TestReportOfAPoolSurvivesItsCrashWithoutSharedNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		const puts = 60
		c, credential := newDedicated(t, "vip")
		ctx, bank := t.Context(), c.clientOfNodes(credential, 4, 6)
		time.Sleep(20 * time.Second)
		c.PowerLoss(1, 2, 3)
		began := time.Now()
		for range puts {
			sure(bank.Put(ctx, []byte("k"), nil, client.PutOptions{}))(t)
			time.Sleep(time.Second)
		}
		ended := time.Now()
		c.PowerLoss(4, 5, 6)
		for n := 1; n <= 6; n++ {
			must(t, c.Start(n))
		}
		time.Sleep(40 * time.Second)
		report := sure(bank.Report(ctx, nil))(t)
		if t.Logf("from %v to %v, the report has %v and the outages %v", began, ended, report.Total, report.Outages); report.Total.Calls.Served < puts-7 {
			t.Errorf("the report has %d of %d puts", report.Total.Calls.Served, puts)
		}
		for _, o := range report.Outages {
			if o.ToMs > began.Add(10*time.Second).UnixMilli() && o.FromMs < ended.Add(-10*time.Second).UnixMilli() {
				t.Errorf("the report has the outage %v while all puts succeeded", o)
			}
		}
	})
}
