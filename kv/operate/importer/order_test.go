package importer

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestNewestFirstFile(t *testing.T) {
	rows := []string{"acme,c,ada,1,1700000000,first\n", "acme,c,kim,2,1700000060,\"second\nline\"\n", "acme,c,ada,3,1700000060,third\n"}
	const forwards = "acme,d,ada,1,1700000000,first\nacme,d,ada,2,1700000000,second\nacme,d,ada,3,1700000001,third\n"
	file := table + rows[2] + rows[1] + rows[0] + forwards
	if got := describe(reader{}, file); !strings.Contains(got, "line 5: the time goes backwards") || strings.Contains(got, "error") {
		t.Error(got)
	}
	c := newImportCase(t)
	c.cfg.Times, c.cfg.Again = TimesOriginal, strings.NewReader(file)
	_, ofFile := c.run(t.Context(), file)
	_, ofFolder := c.runFolder(folderOf(files{"m.csv": file}))
	for _, err := range []error{ofFile, ofFolder} {
		if _, hint := explain(err); hint != sortHint || len(c.cluster.Calls("CreateTenant")) != 0 {
			t.Errorf("%v; %s", err, hint)
		}
	}
	c.cfg.Sort = true
	sameTime := []string{"acme,e,ada,1,1700000000,first\n", "acme,e,ada,2,1700000000,second\n"}
	c.expect(table+rows[1]+rows[0]+sameTime[1]+sameTime[0], 4, 0, 0)
	c.expect(file, 4, 2, 0)
	c.verify(table + strings.Join(append(rows, sameTime...), "") + forwards)
}

func TestSorterMergesRuns(t *testing.T) {
	for _, runKeys := range []int{1, 7, 500, 0} {
		s := sorter{runKeys: runKeys}
		var want, got []message
		for i, n := range rand.New(rand.NewPCG(1, 2)).Perm(1000) {
			m := message{line: i, sentMs: int64(n-500) * 300, tenant: "t", conversation: fmt.Sprint(i % 3), clientID: "id", sender: "ada", body: []byte("secret")}
			if i%2 == 0 {
				m.verbatim = []byte("other")
			}
			want = append(want, must(m, s.add(m, time.UnixMilli(m.sentMs))))
		}
		must(0, s.each(func(m message, at time.Time) error {
			if got = append(got, m); at.UnixMilli() != m.sentMs {
				t.Errorf("%v for %d", at, m.sentMs)
			}
			return nil
		}))
		if slices.SortFunc(want, func(a, b message) int { return int(a.sentMs - b.sentMs) }); !reflect.DeepEqual(got, want) {
			t.Errorf("runs of %d keys: the messages differ", runKeys)
		}
		s.close()
	}
}

// The ids are a stored format: later imports must make the same ones.
func TestFileWithoutIDs(t *testing.T) {
	const header, ask, yes = "from,ts,text\n", "101,1700000000,open?\n", "102,1700000060,yes\n"
	c := newMembersCase(t)
	c.cfg.Conversation, c.cfg.MakeIDs, c.cfg.Continue = "c", true, false
	c.expect(header+ask+yes+yes, 3, 0, 0)
	c.expect(header+ask+yes+yes, 0, 3, 0)
	c.cfg.Continue, c.cfg.Sort = true, true
	c.expect(header+"101,1700000120,good\n102,1700000060,it is\n"+yes+yes, 2, 2, 0)
	c.expect(`{"from":101,"ts":"2023-11-14T22:13:20Z","text":"open?"}`, 0, 1, 0)
	c.expectRooms(map[string]string{"c": "5 101 102"})
	if got := must(c.client("acme").Latest(t.Context(), "c", 9))[3].ClientID; got != "1700000060-5282c532-3" {
		t.Error(got)
	}
	if _, err := c.run(t.Context(), object); !strings.Contains(fmt.Sprint(err), "is for files without ids") {
		t.Error(err)
	}
}

func TestSimilarNamesArePointedOut(t *testing.T) {
	got := describe(reader{}, strings.Join([]string{object, with(`"c"`, `"C"`), with("ada", "Ada"), with("ada", "ada "), with("ada", "C"),
		with(`"c"`, `"c."`), with(`"c"`, `"ｃ"`)}, "\n"))
	if !strings.Contains(got, "lines 2, 6, 7: the conversation differs") || !strings.Contains(got, "lines 3, 4: the sender differs") {
		t.Error(got)
	}
}
