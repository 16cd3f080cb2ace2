package pairs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const pairHistory = 30 * time.Second

// withShortHistory lets a test outwait the history.
func withShortHistory(_ string, o *bubble.Options) {
	o.Amend = func(_ int, cfg *node.Config) { cfg.History = pairHistory }
}

func newDestination(t *testing.T) *archive.Archive {
	return archive.New(sure(store.Open(t.Context(), "dir:"+t.TempDir(), store.Options{}))(t))
}

// backUp makes a run that must need no warning.
func (s *pairSite) backUp(to *archive.Archive) {
	s.t.Helper()
	time.Sleep(time.Second)
	job := backup.NewJob(backup.Config{Admin: s.admin, Archive: to, Name: "job", FullAfter: 100, Hold: time.Hour})
	if result := sure(job.Run(s.t.Context(), false))(s.t); len(result.Gaps) > 0 || result.OtherCluster != "" {
		s.t.Fatalf("%s: %+v", s.name, result)
	}
}

// contents returns a tenant's keys, records and members in a line.
func (s *pairSite) contents(name string) (text string) {
	s.t.Helper()
	must(s.t, restore.EachChange(s.t.Context(), s.admin, name, 0, func(c *vipkvpb.Change) error {
		switch {
		case c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_PUT:
			text += fmt.Sprintf("%s=%s ", c.Key, c.Value)
		case c.Record != nil:
			text += fmt.Sprintf("%s:%s ", c.Record.Sender, c.Record.Body)
		case c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER && !c.Removed:
			text += "+" + c.Member.User + " "
		}
		return nil
	}))
	return "[" + strings.TrimSpace(text) + "]"
}

// restores requires the contents of bank, as restored to a moment.
func (s *pairSite) restores(from *archive.Archive, at uint64, want string) {
	s.t.Helper()
	ctx, name := s.t.Context(), fmt.Sprint("at-", at)
	source := sure(restore.Open(ctx, restore.Backup{Archive: from, Admin: s.admin}, sure(from.Catalog(ctx))(s.t), "bank", name,
		restore.Options{At: proto.Timestamp(at)}))(s.t)
	defer source.Close()
	sure(source.Into(ctx, s.admin, restore.Target{Name: name}))(s.t)
	if got := s.contents(name); got != want {
		s.t.Errorf("got %s, want %s", got, want)
	}
}

// set writes k in this cluster, and returns its version.
func (s *pairSite) set(credential, value string) uint64 {
	return sure(sure(s.Open(credential))(s.t).Put(s.t.Context(), []byte("k"), []byte(value), client.PutOptions{}))(s.t).Version
}

func TestPairRestoresEachMomentAroundASwitch(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, ctx, shared := newPaired(t, 1, withShortHistory), t.Context(), newDestination(t)
		// This is the empty run of a job of 0.5.0.
		begun := sure(p.west.admin.BeginBackup(ctx, &vipkvpb.BeginBackupRequest{Job: "job", Owner: "old"}))(t)
		must(t, p.west.admin.FinishBackup(ctx, &vipkvpb.FinishBackupRequest{Job: "job", Owner: "old", Restorable: begun.To, HoldAt: begun.To}))

		sure(p.bank.Append(ctx, "s", []client.Record{{Body: []byte("card")}, {Body: []byte("other")}}, client.AppendOptions{}))(t)
		p.east.backUp(shared)
		before := p.east.set(p.credential, "before")
		p.east.backUp(shared)
		sure(p.bank.Redact(ctx, "s", 1))(t)
		sure(p.bank.Truncate(ctx, "s", 2))(t)
		between := p.east.set(p.credential, "between")
		p.west.backUp(shared)
		if job := sure(p.west.admin.ListBackups(ctx))(t).Jobs[0]; !job.Empty || job.LastRunMs != 0 {
			t.Errorf("the standby's job is %v", job)
		}
		time.Sleep(2 * pairHistory)
		must(t, p.west.switchHere("bank"))
		after := p.west.set(p.credential, "after")
		p.east.backUp(shared)
		time.Sleep(3 * pairHistory)
		p.west.backUp(shared)
		p.west.restores(shared, before, "[k=before : :other]")
		p.west.restores(shared, between, "[k=between :other]")
		p.west.restores(shared, after, "[k=after :other]")

		time.Sleep(2 * pairHistory)
		if _, _, err := p.bank.BatchGet(ctx, [][]byte{[]byte("k")}, after); err == nil {
			t.Error("the hold has outlasted the first backup after the switch")
		}
	})
}

// East is only cut off, and goes on with its backups. West gets its job long after the promotion.
func TestPairRestoresBothBranchesOfAPromotion(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes of two clusters in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		p, shared := newPaired(t, 1, withShortHistory), newDestination(t)
		p.east.backUp(shared)
		common := p.east.set(p.credential, "common")
		p.cut()
		p.put("lost", "1")
		lost := p.east.set(p.credential, "lost")
		p.east.backUp(shared)
		must(t, p.west.promote("bank"))
		promoted := p.west.set(p.credential, "promoted")
		time.Sleep(2 * pairHistory)
		p.east.backUp(shared)
		p.west.backUp(shared)
		p.west.set(p.credential, "newest")
		p.west.backUp(shared)
		p.west.restores(shared, common, "[k=common]")
		p.west.restores(shared, lost, "[k=lost lost=1]")
		p.west.restores(shared, promoted, "[k=promoted]")
		sure(shared.Prune(t.Context(), archive.PruneOptions{Now: time.Now()}))(t)
		p.west.restores(shared, 0, "[k=newest]")
	})
}

// restoreWarns reports whether the restore of a tenant's newest backup warns with a text.
func restoreWarns(t *testing.T, from *archive.Archive, admin *client.Admin, name, text string) bool {
	b := restore.Backup{Archive: from, Admin: admin}
	source := sure(restore.Open(t.Context(), b, sure(from.Catalog(t.Context()))(t), name, "copy", restore.Options{}))(t)
	defer source.Close()
	return strings.Contains(fmt.Sprint(source.Warnings), text)
}

// The new primary continues the chain, and makes a full backup of its own in place of the former one's.
func TestPairChangesSidesDuringAFullBackup(t *testing.T) {
	for _, promote := range []bool{false, true} {
		t.Run(fmt.Sprint("promote=", promote), func(t *testing.T) {
			if testing.Short() {
				t.Skip("needs time: minutes of two clusters in virtual time")
			}
			inBubble(t, func(t *testing.T) {
				p, ctx, shared := newPaired(t, 1, withShortHistory), t.Context(), newDestination(t)
				job := func(s *pairSite) *backup.Job {
					return backup.NewJob(backup.Config{Admin: s.admin, Archive: shared, Name: "job", FullAfter: 100, Hold: time.Hour, InlineBytes: 1})
				}
				east, west := job(p.east), job(p.west)
				p.east.backUp(shared)
				p.west.backUp(shared)
				before := p.east.set(p.credential, "before")
				sure(east.Run(ctx, true))(t)
				time.Sleep(5 * time.Second)
				if promote {
					p.cut()
					must(t, p.west.promote("bank"))
				} else {
					must(t, p.west.switchHere("bank"))
				}
				p.west.set(p.credential, "after")
				if result := sure(west.Run(ctx, false))(t); len(result.Gaps) > 0 || len(result.Unfinished) != 1 || result.Unfinished[0].At != uint64(result.To) {
					t.Fatalf("%+v", result)
				}
				beside := p.west.set(p.credential, "beside")
				sure(west.Run(ctx, false))(t)
				if err := east.FinishFulls(ctx); (err == nil) != promote { // a site that is cut off goes on
					t.Errorf("the former primary's full backup: %v", err)
				}
				p.west.restores(shared, before, "[k=before]")
				p.west.restores(shared, beside, "[k=beside]")
				warned := restoreWarns(t, shared, p.west.admin, "bank", "rolled back")
				must(t, west.FinishFulls(ctx))
				if warns := restoreWarns(t, shared, p.west.admin, "bank", "rolled back"); warned != promote || warns {
					t.Errorf("a restore warns during the full backup: %t, and after it: %t", warned, warns)
				}
				sure(shared.Prune(ctx, archive.PruneOptions{Now: time.Now().Add(time.Minute)}))(t)
				p.west.restores(shared, 0, "[k=beside]")
			})
		})
	}
}
