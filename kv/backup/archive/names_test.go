package archive

import (
	"errors"
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// expectToForget checks which tenant ToForget selects, by the name of its first run. "" means that it refuses.
func (f *fixture) expectToForget(name, want string) {
	f.t.Helper()
	s, err := f.catalog().ToForget(name)
	if _, refused := errors.AsType[*UnsafeNameError](err); refused != (want == "") || !refused && (err != nil || s.Domain != f.keys[want].DomainId) {
		f.t.Errorf("forgetting %q selects %+v, %v; want the data that began as %q", name, s, err, want)
	}
}

// The tenant "copy" is backed up once, and replaces "app". The former data is deleted before the next run.
func TestForgetAfterAReplacementSparesTheServingTenant(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		t.Run(fmt.Sprint("recorded=", recorded), func(t *testing.T) {
			f := openFixture(t, t.TempDir())
			f.run(1, map[string]int64{"app": 0})
			f.run(2, map[string]int64{"app": 1, "copy": 0})
			f.expectToForget("copy", "")
			f.adjust = func(p *Part) {
				if f.replaced("app", "copy", day(3))(p); !recorded {
					p.Successions = nil
				}
			}
			f.run(4, map[string]int64{"copy": 2})
			f.expectToForget("copy", "app")
			f.expectToForget("app", "")
			f.expectToForget(DomainText(f.keys["copy"].DomainId), "copy")

			c := f.catalog()
			former := c.byDomain[f.keys["app"].DomainId]
			if got := c.Successors(former, day(2)); len(got) != 1 || got[0].Name != "app" || len(c.Successors(former, day(3))) != 0 {
				t.Errorf("the successors are %v", got)
			}
			must(t, f.Forget(t.Context(), f.keys["copy"].DomainId))
			if found, _, err := f.catalog().Find(t.Context(), "app", 0); err == nil {
				t.Errorf("the newest moment falls back to %+v", found.Summary)
			}
		})
	}
}

func TestForgetNeverMatchesAFormerName(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"copy": 0})
	f.adjust = func(p *Part) { p.Name, p.Since = "app", day(2) }
	f.run(3, map[string]int64{"copy": 1})
	f.adjust = nil
	f.run(4, map[string]int64{"other": 0})
	f.expectToForget("copy", "")
	f.expectToForget("app", "copy")
}

func TestAFailedTenantIsNotGone(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"failing": 0, "deleted": 0, "a": 0})
	domain := f.keys["failing"].DomainId
	f.omitted = []Omission{{Domain: domain, Newest: day(1)}}
	f.run(2, map[string]int64{"a": 1})
	f.run(3, map[string]int64{"a": 2})
	f.expectToForget("failing", "")
	f.expectToForget("deleted", "deleted")
	if tip := f.tip("cluster", domain); tip.Part == nil || tip.Part.To != day(1) {
		t.Errorf("its tip is %+v", tip)
	}
}

func TestANewTenantOfTheSameNameIsNotReplacedByTheOldOne(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.adjust = func(p *Part) { p.Name = "app" }
	f.run(2, map[string]int64{"new": 0})
	f.expectToForget("app", "")
	must(t, f.Forget(t.Context(), f.keys["new"].DomainId))
	for at, found := range map[proto.Timestamp]bool{0: false, day(1): true} {
		if _, _, err := f.catalog().Find(t.Context(), "app", at); (err == nil) != found {
			t.Errorf("at %d: %v", at, err)
		}
	}
}

// The tenant "copy" is restored, and "app" replaces it before its first run, in which it therefore has the name "app".
func TestARestoredTenantDoesNotSucceedTheOneThatReplacesIt(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.adjust = func(p *Part) {
		app, restored := f.keys["app"].DomainId, f.keys["copy"].DomainId
		p.Successions = []Succession{{Predecessor: restored, Successor: app, At: day(4), Name: "copy", OtherName: "app"}}
		if p.Domain == app {
			p.Name, p.Since = "copy", day(4)
		} else {
			p.Name, p.Since = "app", day(2)
		}
	}
	f.run(5, map[string]int64{"app": 1, "copy": 0})
	c := f.catalog()
	first := c.byDomain[f.keys["app"].DomainId]
	if got := c.Successors(first, day(1)); len(got) != 0 || first.NameAt(day(3)) != "app" {
		t.Errorf("its successors are %v, and its name on day 3 is %q", got, first.NameAt(day(3)))
	}
}
