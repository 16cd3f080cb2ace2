package node_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// systemLeader returns the node that leads the system range, and so runs the timestamp oracle.
func (c *cluster) systemLeader() (id int) {
	c.t.Helper()
	c.wait("the leader of the system range", func() error {
		ranges, _, err := c.admin.Admin().ListRanges(c.t.Context(), nil, 1)
		if err == nil && ranges[0].LeaderStore == 0 {
			err = errors.New("it is not known")
		}
		if err == nil {
			id = int(ranges[0].LeaderStore)
		}
		return err
	})
	return id
}

// problems waits until status reports problems that contain all these words.
func (c *cluster) problems(words ...string) {
	c.t.Helper()
	c.wait(fmt.Sprint("problems with ", words), func() error {
		s, err := c.admin.Admin().Status(c.t.Context())
		if err != nil {
			return err
		}
		for _, w := range words {
			if !strings.Contains(strings.Join(s.Problems, "\n"), w) {
				return fmt.Errorf("%q is not in %q", w, s.Problems)
			}
		}
		return nil
	})
}

// writesFor writes for a while and fails if a write fails.
func writesFor(t *testing.T, acme *client.Client, what string, d time.Duration) {
	t.Helper()
	key := []byte("k")
	if _, err := acme.Put(t.Context(), key, []byte("v"), client.PutOptions{TTL: time.Hour}); err != nil {
		t.Fatalf("%s: put: %v", what, err)
	}
	for began := time.Now(); time.Since(began) < d; {
		if _, err := acme.Put(t.Context(), []byte("other"), []byte("v"), client.PutOptions{}); err != nil {
			t.Fatalf("%s: put: %v", what, err)
		}
		if _, err := acme.Append(t.Context(), "talk", []client.Record{{Body: []byte("x")}},
			client.AppendOptions{}); err != nil {
			t.Fatalf("%s: append: %v", what, err)
		}
		<-time.After(10 * time.Millisecond)
	}
	if _, err := acme.Get(t.Context(), key); err != nil {
		t.Fatalf("%s: a value that lives for an hour is gone: %v", what, err)
	}
}

// A clock that was 20 minutes ahead for 3 seconds, on the node that led the system range, stopped all writes for 10
// minutes. A clock more than a year ahead stopped them for as long as its node led the system range.
func TestOneWrongClockStopsNoWrite(t *testing.T) {
	c := newCluster(t, 3)
	acme := c.tenant("acme")
	leader := c.systemLeader()
	c.ahead[leader].Store((20 * time.Minute).Milliseconds())
	writesFor(t, acme, "20 minutes ahead", 3*time.Second)
	c.ahead[leader].Store(0)
	writesFor(t, acme, "right again", time.Second)

	// The oracle moves to a node with a clock that is years ahead.
	bad := leader%3 + 1
	c.ahead[bad].Store((3 * 365 * 24 * time.Hour).Milliseconds())
	c.wait("the system range is led by the node with the wrong clock", func() error {
		if err := c.admin.Admin().TransferLeader(t.Context(), 1, uint64(bad)); err != nil {
			return err
		}
		if now := c.systemLeader(); now != bad {
			return fmt.Errorf("node %d leads it", now)
		}
		return nil
	})
	writesFor(t, acme, "three years ahead", 2*time.Second)
	c.problems(fmt.Sprintf("node %d ", bad), "has a clock that is 26280h0m0s ahead")
}

// After a full stop, the cluster's time continues near the clocks of a majority.
func TestFullStopOfADay(t *testing.T) {
	c := newCluster(t, 3)
	acme := c.tenant("acme")
	writesFor(t, acme, "before", 0)
	c.stopAll()
	const day = 24 * time.Hour
	for i := range 3 {
		c.ahead[i+1].Store(day.Milliseconds())
	}
	c.ahead[2].Store(-50 * 365 * day.Milliseconds()) // the battery of its clock is empty
	for i := range 3 {
		c.start(i + 1)
	}
	c.wait("a write with the time of a node", func() error {
		_, err := c.admin.Admin().CreateCredential(t.Context(), client.Owner{Tenant: "acme"}, "")
		return err
	})
	c.wait("a value that was to live for an hour is gone after a day", func() error {
		_, err := acme.Get(t.Context(), []byte("k"))
		if errors.Is(err, client.ErrNotFound) {
			return nil
		}
		return fmt.Errorf("it is there: %v", err)
	})
	c.problems("node 2 ", "has a clock that is 438024h0m")
}

// An operator can set the cluster's time forward when it is wrong. The answer explains why it never goes back.
func TestOperatorCorrectsTheClock(t *testing.T) {
	c := newCluster(t, 3)
	hour := time.Hour.Milliseconds()
	for i := range 3 {
		c.ahead[i+1].Store(hour)
	}
	c.problems("behind the nodes' clocks", "vipkv cluster correct-clock")
	admin := c.admin.Admin()
	before, slack := time.Now().UnixMilli(), time.Minute.Milliseconds() // on a slow machine, clocks are reported late
	got, err := admin.CorrectClock(t.Context())
	// FromMs is not compared: when an answer is lost, the next attempt finds a time that is already correct, or seems to be
	// a little ahead.
	if err != nil || got.ToMs-before < hour-slack || got.AheadMs > slack || got.DriftMs != 10*got.AheadMs {
		t.Fatalf("an hour behind: %v, %v", got, err)
	}
	// The next oracle continues with the new time.
	leader := c.systemLeader()
	c.wait("another node leads the system range", func() error {
		return admin.TransferLeader(t.Context(), 1, uint64(leader%3+1))
	})
	for i := range 3 {
		c.ahead[i+1].Store(0)
	}
	c.problems("ahead of the nodes' clocks") // by less than an hour if the machine is slow
	got, err = admin.CorrectClock(t.Context())
	if err != nil || got.ToMs != got.FromMs || got.AheadMs < hour-slack || got.DriftMs != 10*got.AheadMs {
		t.Fatalf("an hour ahead: %v, %v", got, err)
	}
}
