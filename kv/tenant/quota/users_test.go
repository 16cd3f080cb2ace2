package quota_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const anyConversationCall = "/vipkv.v1.Conversations/Any"

// send sends a message with a user's token, or through a back end.
func (c *cluster) send(node int, user string, backEnd bool, body []byte) error {
	request := &vipkvpb.SendRequest{User: user, Body: body}
	if backEnd {
		user = ""
	}
	return c.callAs(node, 1, user, anyConversationCall, request, &vipkvpb.SendResponse{}, codes.OK)
}

// repeat calls f, with the pauses that it returns, until stop is called.
func repeat(ctx context.Context, f func() time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		for (wait.Real{}).Sleep(ctx, f()) == nil {
		}
	})
	return func() { cancel(); loop.Wait() }
}

func TestHeavyUsersDoNotThrottleOthers(t *testing.T) {
	for name, s := range map[string]struct {
		heavy, units        int  // the number of heavy users, and the price of their calls
		reads, backEnd      bool // reads: the price is in the answer, and they obey Throttled
		node, others, calls int  // of the light users; calls a second in all
	}{
		"a looping phone":         {heavy: 1, units: 16, others: 1, calls: 10},
		"through a back end":      {heavy: 1, units: 16, backEnd: true, others: 1, calls: 10},
		"twenty phones":           {heavy: 20, units: 16, others: 10, calls: 20},
		"a bot":                   {heavy: 1, units: 1000, reads: true, others: 1, calls: 10},
		"three bots":              {heavy: 3, units: 1000, reads: true, others: 1, calls: 10},
		"on another node":         {heavy: 1, units: 16, node: 1, others: 1, calls: 20},
		"a crowd":                 {heavy: 1, units: 16, others: 100_000, calls: 400},
		"a crowd on another node": {heavy: 1, units: 16, node: 1, others: 100_000, calls: 400},
		"the application":         {heavy: 1, units: 16, calls: 200},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const rate, seconds = 500, 90
				c := start(t, &vipkvpb.Quota{UnitsPerSecond: rate})
				time.Sleep(3 * time.Second)
				var units atomic.Int64
				body := make([]byte, s.units<<10)
				page := &vipkvpb.HistoryResponse{Records: []*vipkvpb.Record{{Body: make([]byte, s.units<<12-100)}}}
				for i := range s.heavy {
					defer repeat(t.Context(), func() (pause time.Duration) {
						var err error
						if user := fmt.Sprint("heavy-", i); s.reads {
							err = c.callAs(0, 1, user, anyConversationCall, &vipkvpb.HistoryRequest{}, page, codes.OK)
							pause = rpcerr.PauseOf(err)
						} else {
							err = c.send(0, user, s.backEnd, body)
						}
						if err == nil {
							units.Add(int64(s.units))
						}
						return max(pause, 20*time.Millisecond)
					})()
				}
				refused := 0
				for i := range seconds * s.calls {
					user := ""
					if s.others > 0 {
						user = fmt.Sprint("light-", i%s.others)
					}
					if time.Sleep(time.Second / time.Duration(s.calls)); c.send(s.node, user, s.backEnd, nil) != nil {
						refused++
					} else {
						units.Add(1)
					}
				}
				if t.Logf("%d of %d calls of the others were refused", refused, seconds*s.calls); 100*refused > seconds*s.calls {
					t.Fail()
				}
				near(t, "all users", float64(units.Load())/seconds, rate)
			})
		})
	}
}

func TestUsersGetNeitherMoreNorLessThanTheRate(t *testing.T) {
	for _, users := range []int{1, 2, 1_000_000} {
		synctest.Test(t, func(t *testing.T) {
			c, admitted := start(t, &vipkvpb.Quota{UnitsPerSecond: 100}), 0.0
			for i := range 30_000 {
				if time.Sleep(time.Millisecond); c.send(0, fmt.Sprint(i%users), false, nil) == nil {
					admitted++
				}
			}
			near(t, fmt.Sprint(users, " users"), admitted/30, 100)
		})
	}
}

func TestTheBusiestOfAMillionUsersIsFoundInBoundedMemory(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	users := 1_000_000
	if testing.Short() {
		users /= 10
	}
	synctest.Test(t, func(t *testing.T) {
		c, before := start(t, &vipkvpb.Quota{}), heap()
		for i := range users {
			user := fmt.Sprint(i)
			if i%20 == 0 {
				user = "ada"
			}
			if err := c.send(i%3, user, false, nil); err != nil {
				t.Fatal(err)
			}
		}
		if grown := heap() - before; grown > 1<<20 {
			t.Errorf("the heap has grown by %d bytes", grown)
		}
		time.Sleep(time.Second)
		for ids, want := range map[bool]string{false: "", true: "ada"} {
			top := c.driver.View(1, &internalpb.UseViewRequest{Top: 1, UserIds: ids}).Tenants[0].Users
			if len(top) != 1 || top[0].User != want || top[0].Pseudonym != c.nodes[0].Pseudonym(1, "ada") {
				t.Errorf("with ids %t, the busiest users are %v", ids, top)
			}
		}
		if c.nodes[0].Pseudonym(1, "ada") == c.nodes[0].Pseudonym(2, "ada") {
			t.Error("two tenants have the same pseudonym")
		}
	})
}

// A new device reads many conversations at once, and their price is known only afterwards.
func TestConcurrentReadsOfOneUserDoNotThrottleOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, &vipkvpb.Quota{UnitsPerSecond: 500})
		page := &vipkvpb.HistoryResponse{Records: []*vipkvpb.Record{{Body: make([]byte, 1<<20)}}}
		time.Sleep(3 * time.Second)
		refused := 0
		for i := range 300 {
			if i == 30 {
				c.readAtOnce(t, "ada", 32, page)
			} else if i == 100 && c.send(0, "ada", false, nil) == nil {
				t.Error("the reader is served before its debt is paid")
			}
			if time.Sleep(100 * time.Millisecond); c.send(0, "bob", false, nil) != nil {
				refused++
			}
		}
		if refused > 0 {
			t.Errorf("%d of 300 sends of another user were refused", refused)
		}
	})
}

// readAtOnce begins n reads of a user before it answers any.
func (c *cluster) readAtOnce(t *testing.T, user string, n int, page *vipkvpb.HistoryResponse) {
	for range n {
		call, err := c.nodes[0].Begin(t.Context(), 1, user, anyConversationCall)
		if err == nil {
			err = call.Charge(&vipkvpb.HistoryRequest{})
		}
		if err != nil {
			t.Fatal(err)
		}
		call.Answered(page)
		defer call.End(codes.OK, 0, 0)
	}
}
