package importer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// timed returns a message of acme's conversation c for each time, with that time as its id.
func timed(seconds ...int64) (file string) {
	for _, ts := range seconds {
		file += strings.NewReplacer(`"1"`, fmt.Sprint(ts), "1700000000", fmt.Sprint(ts)).Replace(object) + "\n"
	}
	return file
}

func TestOriginalTimes(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Times = TimesOriginal
	for file, want := range map[string]string{
		timed(1700000005, 1700000004):      "line 2: conversation \"c\" of tenant \"acme\": the time goes backwards, from 2023-11-14T22:13:25Z at line 1",
		timed(time.Now().Unix() + 1000000): "lies in the future",
		timed(0):                           "not after the beginning of 1970",
	} {
		if got := describe(reader{times: TimesOriginal}, file); !strings.Contains(got, want) {
			t.Error(got)
		}
	}
	c.expect(timed(1700000001, 1700000002, 1700000004), 3, 0, 0)
	page := must(c.client("acme").Read(t.Context(), "c", client.ReadOptions{Since: time.Unix(1700000002, 0), Until: time.Unix(1700000003, 0)}))
	if len(page.Records) != 1 || page.Records[0].Seq != 2 {
		t.Errorf("a read by time finds %v", page.Records)
	}
	c.cfg.Continue = true
	for _, c.cfg.DryRun = range []bool{true, false} {
		c.expectMismatch(timed(1700000003), "the stream has a newer record, from 2023-11-14T22:13:24Z")
	}
	// The next export overlaps with what retention has removed.
	must(c.client("acme").Truncate(t.Context(), "c", 3))
	c.expect(timed(1700000001, 1700000002, 1700000004, 1700000005), 1, 3, 2)
}

func TestRetentionIsWarnedOfBeforeTheAppend(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Times, c.cfg.Credentials["acme"] = TimesOriginal, c.cluster.Tenant("acme")
	admin := must(client.Open(t.Context(), client.Options{Endpoints: c.cluster.Endpoints(), Credential: c.cluster.AdminCredential()}))
	defer admin.Close()
	if err := admin.Admin().SetTenantRetention(t.Context(), "acme", 24*time.Hour); err != nil {
		t.Fatal(err)
	}
	appendsBefore := -1
	c.cfg.OnWarning = func(Warning) { appendsBefore = len(c.cluster.Calls("Import")) }
	file := timed(1700000001, 1700000002, time.Now().Unix()-60)
	for _, c.cfg.DryRun = range []bool{true, false} {
		got, err := c.run(t.Context(), file)
		if err != nil || appendsBefore != 0 || len(got.Warnings) != 1 || got.Warnings[0].String() != "lines 1, 2: "+retentionWarning {
			t.Errorf("%+v, %v; after %d appends", got, err, appendsBefore)
		}
	}
	// A stream's own retention wins.
	cl := c.client("acme")
	must(cl.Import(t.Context(), "d", []client.Record{{OriginalTime: time.Unix(1, 0)}}, client.AppendOptions{}))
	if err := cl.Retain(t.Context(), "d", 0); err != nil {
		t.Fatal(err)
	}
	c.cfg.Continue = true
	if got, err := c.run(t.Context(), strings.ReplaceAll(file, `"c"`, `"d"`)); err != nil || got.Appended != 3 || len(got.Warnings) != 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestDryRunListsBadLinesUpToALimit(t *testing.T) {
	for file, want := range map[string]string{
		table + "acme,c,a,1,never,x\n" + row + "acme,c,a\"b,3,1700000000,x\n" + row + row: "line 2 line 4 line 5",
		object + "\n{\n\"a\":}\n" + with("acme", "Acme") + "\n" + with(`"1"`, `"2"`):      "line 3 line 4",
		"[{},\n" + object + ",\n{}": "line 1 line 3 line 3",
	} {
		got, err := Run(t.Context(), Config{Batch: 1, Parallel: 1, DryRun: true, ProblemsMax: 3}, strings.NewReader(file))
		var lines []string
		for _, p := range got.Problems {
			lines = append(lines, strings.Split(p.Message, ":")[0])
		}
		if strings.Join(lines, " ") != want || err != error(got.Problems[0]) {
			t.Errorf("%q: %v, %v", file, got.Problems, err)
		}
	}
}
