package txn_test

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/txntest"
)

// slowViews is an engine with views that take as long as the test says.
type slowViews struct {
	*txntest.Engine
	gate chan struct{}

	mu    sync.Mutex
	begun int
}

func (s *slowViews) NewView() storage.View {
	s.mu.Lock()
	s.begun++
	s.mu.Unlock()
	<-s.gate
	return s.Engine.NewView()
}

// A tenant with many long reads leaves processors to other tenants: only a few of its evaluations run at a time. Its
// writes and its reads of one key do not wait for the long reads.
func TestScansLeaveProcessorsToOtherTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &slowViews{gate: make(chan struct{})}
		b := newBench(nil, func(c *txn.Config) {
			slow.Engine = c.Engine.(*txntest.Engine)
			c.Engine, c.EvaluationsMax = slow, 3
		})
		var wg sync.WaitGroup
		begin := func(f func() error, want int) {
			wg.Go(func() {
				if err := f(); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
			if slow.begun != want {
				t.Fatalf("%d evaluations run, want %d", slow.begun, want)
			}
		}
		scan := func() error { _, err := execute(t.Context(), b.exec, scanRequest()); return err }
		for i := range 10 {
			begin(scan, min(i+1, 3))
		}
		begin(func() error { _, err := execute(t.Context(), b.exec, putRequest("k", "v")); return err }, 4)
		begin(func() error { _, err := execute(t.Context(), b.exec, getRequest("l", 0)); return err }, 5)
		other := scanRequest()
		other.Tenant++
		begin(func() error { _, err := execute(t.Context(), b.exec, other); return err }, 6)
		close(slow.gate)
		wg.Wait()
		b.checkIdle(t)
	})
}
