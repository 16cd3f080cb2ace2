package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// upgradeCheckEvery is the time between two comparisons of the cluster's version with the stores' formats.
const upgradeCheckEvery = 20 * ms

// upgrade finishes the upgrade of a cluster that has started at the first version, as an administrator would. It fails
// the run if the version rises unasked, if it passes the format of a store, or if a store forgets it.
type upgrade struct {
	c       *cluster
	asked   bool                              // FinishUpgrade was called
	begun   bool                              // FinishUpgrade has succeeded
	highest version.Version                   // that any node has used
	used    map[proto.StoreID]version.Version // the highest that each store has used
}

// firstVersion returns the version at which the cluster of a run starts.
func (u *UpperOptions) firstVersion() version.Version {
	if u.FinishAfterNS > 0 {
		return version.First
	}
	return version.Newest
}

// start schedules the checks and the administrator's call, unless the cluster is at the newest version.
func (u *upgrade) start() {
	if after := u.c.o.Upper.FinishAfterNS; after > 0 {
		u.used = map[proto.StoreID]version.Version{}
		u.watch()
		u.c.k.after(after, 0, "finish", u.finish)
	}
}

func (u *upgrade) watch() {
	u.check()
	u.c.k.after(upgradeCheckEvery, 0, "versions", u.watch)
}

// members lists the stores on which a node runs.
func (u *upgrade) members() []*store {
	return slices.DeleteFunc(u.c.remaining(), func(s *store) bool { return !s.up || !s.front.joined })
}

// finish calls FinishUpgrade through some node, once a second until a call has succeeded.
func (u *upgrade) finish() {
	if u.begun {
		return
	}
	u.c.k.after(sec, 0, "finish", u.finish)
	up := u.members()
	if len(up) == 0 {
		return
	}
	f := up[int(u.c.k.now/sec)%len(up)].front
	u.asked = true
	f.proc.Go(func() {
		ctx, cancel := f.proc.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := f.member.Upgrades().FinishUpgrade(ctx, &vipkvpb.FinishUpgradeRequest{})
		u.c.k.logf("finish the upgrade: %v", err)
		u.begun = u.begun || err == nil
	})
}

// check compares the versions that the nodes use with the stores' formats. A store that is down is checked when it has
// started again, with what its disk has kept.
func (u *upgrade) check() {
	up := u.members()
	for _, s := range up {
		v := s.front.member.Version()
		if v < u.used[s.id] {
			u.c.k.failCheck(Versions, "store %d went back from version %d to %d", s.id, u.used[s.id], v)
		}
		if v > version.First && !u.asked {
			u.c.k.failCheck(Versions, "store %d uses version %d, and nobody has finished the upgrade", s.id, v)
		}
		if v > max(u.highest, version.First) {
			u.c.count("upgrades")
		}
		u.used[s.id], u.highest = v, max(u.highest, v)
	}
	for _, s := range up {
		id, err := engine.ReadIdentity(s.engine) // fails on a disk that the nemesis has broken
		if err == nil && version.Of(id.FormatVersion) < u.highest {
			u.c.k.failCheck(Versions, "version %d is in use, and store %d has format %d", u.highest, s.id, id.FormatVersion)
		}
	}
}

// whyNotEnded returns what the upgrade still waits for, or "". It may wait for lost stores, since nobody removes them.
func (u *upgrade) whyNotEnded() string {
	if u.c.o.Upper.FinishAfterNS == 0 {
		return ""
	}
	for _, s := range u.members() {
		state, err := s.front.member.Driver().UpgradeStatus()
		if err != nil || !u.begun {
			continue
		}
		mayReport := func(id uint64) bool { return !u.c.store(proto.StoreID(id)).lost }
		if state.Step == vipkvpb.UpgradeStep_UPGRADE_STEP_NONE ||
			len(state.WaitingFor) > 0 && !slices.ContainsFunc(state.WaitingFor, mayReport) {
			return ""
		}
		return fmt.Sprintf("the upgrade has not ended: %v", state)
	}
	return "no placement driver has begun to finish the upgrade"
}
