package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

func TestAuthorsBecomeMembers(t *testing.T) {
	const file = table + "acme,a,kim,1,1700000000,x\nacme,b,ada,1,1700000001,x\nacme,a,ada,2,1700000002,x\n" +
		"acme,c,,1,1700000003,x\nacme,a,ada,3,1700000004,x\nacme,b,bob,2,1700000005,x\n"
	for _, streamsMax := range []int{0, 1} { // 1 parks each stream
		c := newImportCase(t)
		c.cfg.streamsMax, c.cfg.Parallel, c.cfg.Batch, c.cfg.Times = streamsMax, 1, 1, TimesOriginal
		c.load(files{"m.csv": file}, "[]")
		cl := c.client("acme")
		must(cl.EraseUser(t.Context(), "bob", client.EraseOptions{}))
		c.cfg.Members = true
		for _, c.cfg.DryRun = range []bool{true, false} {
			got := c.load(files{"m.csv": file}, "line 5: "+noMembers)
			if e := got.Example; got.Members != 3 || got.Conversations != 3 || (e.Conversation+" "+e.User == "a ada") == c.cfg.DryRun {
				t.Errorf("%+v", got)
			}
		}
		c.expectRooms(map[string]string{"a": "3 ada kim", "b": "2 ada"})
		if inbox := must(cl.InboxPage(t.Context(), "ada", client.InboxOptions{})); len(inbox.Conversations) != 2 || inbox.TotalUnread != 0 {
			t.Errorf("%+v", inbox)
		}
		must(cl.SetMembers(t.Context(), "a", client.MemberChanges{Remove: []string{"kim"}}))
		c.load(files{"m.csv": file + "acme,b,cy,3,1700000006,x\n"}, "")
		c.expectRooms(map[string]string{"a": "3 ada", "b": "3 ada cy"})
	}
}

func TestNameListsOutgrowTheirMemory(t *testing.T) {
	var l nameLists
	defer l.close()
	var lists [3]uint64
	var want [3][]string
	for i := 0; l.spool.End() < 5*tableMemoryBytes/2; i++ {
		name := fmt.Sprint(i, strings.Repeat("x", 900+i%100))
		lists[i%3], want[i%3] = must(l.extend(lists[i%3], []string{name})), append(want[i%3], name)
	}
	for i, list := range lists {
		if !slices.Equal(must(l.read(list)), want[i]) {
			t.Errorf("list %d differs", i)
		}
	}
}
