package pairs_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// image copies the disk of a cluster of one node. The result starts the cluster from that copy.
func (s *pairSite) image() (rollBack func()) {
	dirs := sure(s.Copy(1))(s.t)
	return func() {
		s.powerOff()
		s.ReplaceDirs(1, dirs)
		s.powerOn()
	}
}

func TestPairNoticesARolledBackPrimary(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx, owner := newPaired(t, 1), t.Context(), client.Owner{Tenant: "bank"}
		lose := func(change func()) {
			rollBack := p.east.image()
			change()
			p.put("k", "second")
			time.Sleep(time.Second)
			rollBack()
			p.west.await("bank", "standby stale: the primary was rolled back")
			p.east.await("bank", "standby promote bank --on west")
			fails(t, p.west.switchHere("bank"), "rolled back")
			fails(t, p.west.rejoin("", false), "--discard")
			fails(t, p.west.remove("bank", false), "--force")
		}
		lose(func() {})
		must(t, p.west.rejoin("bank", true))
		p.settle(p.east, p.west)
		p.east.read(p.credential, "first")

		revoked := sure(p.east.admin.CreateCredential(ctx, owner, ""))(t)
		lose(func() { must(t, p.east.admin.RevokeCredential(ctx, owner, revoked.Info.Id)) })
		must(t, p.west.promote("bank"))
		p.west.read(p.credential, "second")
		p.west.read(revoked.Credential, "revoked")
		p.east.await("bank", "superseded")
		must(t, p.east.rejoin("bank", true))
		p.settle(p.west, p.east)
	})
}

func TestPairKeepsAStandbyThatIsNewerThanAnEndedJournal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		toOldJournal, rollBackWest := p.east.image(), p.west.image()
		p.put("k", "second")
		time.Sleep(5 * time.Second)
		rollBackWest()
		p.east.await("bank", "primary stale")
		toNoJournal := p.east.image()
		must(t, p.west.rejoin("bank", false))
		p.put("k", "third")
		p.settle(p.east, p.west)
		for _, rollBack := range []func(){toNoJournal, toOldJournal} {
			rollBack()
			time.Sleep(10 * time.Second)
			p.west.await("bank", "standby stale")
			fails(t, p.west.rejoin("bank", false), "--discard")
		}
		must(t, p.west.promote("bank"))
		p.west.read(p.credential, "third")
	})
}

func TestPairNoticesARolledBackStandby(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		for _, miss := range []func(){
			func() { // a trim, which the primary remembers through a loss of power
				p.put("k", "second")
				time.Sleep(5 * time.Second)
				p.east.powerOff()
				p.east.powerOn()
			},
			func() { // its own writes, which were never in east's journal
				must(t, p.west.switchHere("bank"))
				p.put("k", "third")
				must(t, p.east.switchHere("bank"))
			},
		} {
			rollBack := p.west.image()
			miss()
			rollBack()
			p.west.await("bank", "standby stale: the standby was rolled back")
			p.east.await("bank", "primary stale: the standby was rolled back")
			fails(t, p.west.switchHere("bank"), "standby rejoin bank --on west")
			must(t, p.west.rejoin("bank", false))
			p.settle(p.east, p.west)
		}
		must(t, p.west.switchHere("bank"))
		p.west.read(p.credential, "third")
	})
}

func TestPairRolledBackStandbyKeepsItsKeys(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		rollBack := p.west.image()
		sure(p.east.admin.RotateTenantKeys(ctx, "bank", ""))(t)
		p.east.until("from 2", func() string {
			return fmt.Sprint("from ", sure(p.east.admin.TenantKeys(ctx, "bank"))(t).DataKeys[0].Id)
		})
		rollBack()
		p.west.await("bank", "standby stale: the standby was rolled back")
		p.east.powerOff()
		must(t, p.west.promote("bank"))
		p.west.read(p.credential, "first")
	})
}

func TestPairNoticesAnImageWhoseJournalLooksFull(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		p.put("k", "second")
		rollBack := p.east.image()
		p.put("k", "third")
		p.cut()
		rollBack()
		p.east.SetClock(1, 48*time.Hour)
		time.Sleep(5 * time.Second)
		sure(p.east.admin.CorrectClock(t.Context()))(t)
		time.Sleep(30 * time.Second)
		p.heal()
		p.west.await("bank", "standby stale: the primary was rolled back")
	})
}
