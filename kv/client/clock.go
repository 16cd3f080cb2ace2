package client

import (
	"crypto/rand"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
)

// clusterClock estimates the cluster's time for use in request ids. It takes the time that a node last reported, and
// adds the time that has elapsed on this machine since then. So the machine's clock need not be set correctly. If the
// estimate is wrong by minutes, for instance after the machine has slept, the cluster refuses an attempt, and the error
// reports the correct time.
type clusterClock struct {
	localNow func() time.Time // immutable

	mu struct {
		sync.Mutex
		// reportedMs is the cluster's time as a node last reported it, in milliseconds since 1970; 0: none yet.
		reportedMs int64
		reportedAt time.Time // when reportedMs arrived, on the machine's clock
	}
}

// observe stores the cluster's time from an answer. It ignores 0, which comes from nodes that do not know the time.
func (c *clusterClock) observe(nowMs int64) {
	if nowMs <= 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.reportedMs, c.mu.reportedAt = nowMs, c.localNow()
}

// newID makes a request id with the estimated time. If no node has yet reported the cluster's time, the result `known`
// is false and the id has the machine's time.
func (c *clusterClock) newID() (id reqid.ID, known bool) {
	_, _ = rand.Read(id[:]) // never fails
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.localNow()
	if c.mu.reportedMs == 0 {
		return reqid.New(now.UnixMilli(), id), false
	}
	return reqid.New(c.mu.reportedMs+now.Sub(c.mu.reportedAt).Milliseconds(), id), true
}

// idSince makes a request id with the time at which its call began, by which a node notices a call from before a promotion.
// The id uses up at most half of ageMaxMs.
func (c *clusterClock) idSince(began time.Time, ageMaxMs int64) reqid.ID {
	id, _ := c.newID()
	return reqid.New(id.Millis()-max(0, min(c.localNow().Sub(began).Milliseconds(), ageMaxMs/2)), id)
}

// writeAnswer is the answer to a write. Its version is a commit timestamp.
type writeAnswer interface {
	GetVersion() uint64
	GetDuplicate() bool
}

// observeWrite converts the answer to a write into a Written, and learns the cluster's time from its version. It
// ignores the version of a duplicate, because that is the time of the original write and not the current time.
func (c *clusterClock) observeWrite(a writeAnswer) Written {
	if !a.GetDuplicate() {
		c.observe(proto.Timestamp(a.GetVersion()).Physical())
	}
	return Written{Version: a.GetVersion(), Duplicate: a.GetDuplicate()}
}
