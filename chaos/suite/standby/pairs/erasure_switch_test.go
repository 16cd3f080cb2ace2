package pairs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
)

// replacedKeeps replaces a tenant, and requires that Ada's text stays, with a warning.
func (s *pairSite) replacedKeeps(name, by, text string) {
	s.t.Helper()
	sure(s.admin.ReplaceTenant(s.t.Context(), name, by))(s.t)
	if got := s.contents(name); !strings.Contains(got, "ada:"+text) || !strings.Contains(got, "+ada") {
		s.t.Errorf("%s has %s", name, got)
	}
	s.warned("not provably newer than all data of "+by, true)
}

// Ada signs up again in west after her erasure in east. But east's clock is ahead, so the erasure's time lies after west's last write.
func TestErasureBeforeAReturnSparesTheOtherSitesWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	for name, comeBack := range map[string]func(*testing.T, *paired){
		"switch": func(t *testing.T, p *paired) {
			must(t, p.east.switchHere("bank"))
			p.east.await("bank", "primary following")
		},
		"promotion": func(t *testing.T, p *paired) {
			p.settle(p.west, p.east)
			p.cut()
			must(t, p.east.promote("bank"))
			p.east.await("bank", "primary diverged")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				p := newPaired(t, 1)
				p.east.adaSays(p, "old")
				p.east.clone("bank", "early")
				p.settle(p.east, p.west)
				must(t, p.west.switchHere("bank"))
				p.settle(p.west, p.east)
				p.east.SetClock(1, 2*time.Minute)
				p.east.restart()
				p.settle(p.west, p.east)
				p.east.eraseAda("early")
				p.west.adaSays(p, "new")
				comeBack(t, p)
				must(t, p.east.remove("bank", true))
				p.east.replacedKeeps("early", "bank", "new")
			})
		})
	}
}

// The erasure follows the switch back, but neither copy has a write that would show it.
func TestReplacementByAMomentAtTheOtherSiteWarns(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, backups := newPaired(t, 1), newDestination(t)
		p.east.adaSays(p, "old")
		p.east.clone("bank", "early")
		p.settle(p.east, p.west)
		must(t, p.west.switchHere("bank"))
		p.settle(p.west, p.east)
		p.west.adaSays(p, "away")
		p.west.backUp(backups)
		must(t, p.east.switchHere("bank"))
		p.settle(p.east, p.west)
		erased := p.east.eraseAda("early")
		source := sure(restore.Open(t.Context(), restore.Backup{Archive: backups, Admin: p.east.admin}, sure(backups.Catalog(t.Context()))(t),
			"bank", "away", restore.Options{}))(t)
		defer source.Close()
		sure(source.Into(t.Context(), p.east.admin, restore.Target{Name: "away"}))(t)
		p.east.replacedKeeps("early", "away", "away")
		p.east.replays(erased, "ada:away +ada]", "early")
	})
}
