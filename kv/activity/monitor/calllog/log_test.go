package calllog

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func newLog(fs engine.FS, path string) *Log {
	return New(Config{FS: fs, Path: path, NowMs: func() int64 { return time.Now().UnixMilli() }, Logger: slog.New(slog.DiscardHandler),
		Overloaded: func() bool { return false }})
}

func start(t *testing.T, fs engine.FS, path string) (l *Log, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	l = newLog(fs, path)
	var running sync.WaitGroup
	running.Go(func() { _ = l.Run(ctx) })
	t.Cleanup(running.Wait)
	return l, func() { cancel(); running.Wait() }
}

func (l *Log) offer(tenant uint32, code string, id callinfo.ID) bool {
	return l.Add(Key{tenant, code}, id, false, func() *vipkvpb.TimedCall {
		return &vipkvpb.TimedCall{TenantId: tenant, Code: code, CallId: id.String(), TimeMs: l.cfg.NowMs()}
	})
}

func (l *Log) want(t *testing.T, tenant uint32, n int) []*vipkvpb.TimedCall {
	t.Helper()
	calls, err := l.List(t.Context(), tenant, nodeCallsMax, func(Key, *Entry) bool { return true })
	if err != nil || len(calls) != n {
		t.Fatalf("tenant %d has %d calls, want %d; %v", tenant, len(calls), n, err)
	}
	return calls
}

func TestCallsWithEqualTimesKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := start(t, engine.MemFS(), "calls")
		for tenant := range uint32(20) {
			l.offer(1+tenant, "NotFound", callinfo.NewID(nil))
		}
		for i, call := range l.want(t, 0, 20) {
			if call.TenantId != uint32(1+i) {
				t.Fatalf("call %d is of tenant %d", i, call.TenantId)
			}
		}
	})
}

func TestBudgetIsForOneTenantAndCode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := start(t, engine.MemFS(), "calls")
		for range burst + 50 {
			l.offer(1, "NotFound", callinfo.NewID(nil))
		}
		time.Sleep(time.Second)
		l.offer(1, "NotFound", 1)
		if skipped := l.want(t, 1, burst+1)[0].Skipped; skipped != 50 {
			t.Errorf("%d were skipped", skipped)
		}
		if l.offer(1, "NotFound", 2) || !l.offer(2, "NotFound", 2) || !l.offer(1, "Unavailable", 2) || l.offer(1, "Unavailable", 2) {
			t.Error("only another tenant or code has a budget left, and a retry must not spend it")
		}
	})
}

func TestFloodOfAllTenantsIsBoundedAndSparesTheQuietOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, logged := newLog(nil, ""), 0
		close(l.loaded) // its disk hangs
		for id := range callinfo.ID(15) {
			l.offer(1, "Unavailable", id+1)
		}
		for round := range 50 {
			for tenant := range uint32(5000) {
				if l.offer(2+tenant, "Unavailable", callinfo.NewID(nil)) && round >= 30 {
					logged++
				}
			}
			time.Sleep(time.Second)
		}
		if l.want(t, 1, 15); l.mu.total > nodeCallsMax || len(l.mu.unsaved) > nodeCallsMax || logged != 20*activeMax {
			t.Errorf("%d calls are kept, and %d were logged in 20 s", l.mu.total, logged)
		}
	})
}

func TestQueuesOfAnOverloadedNodeShareOneRate(t *testing.T) {
	for _, test := range []struct {
		overloaded bool
		tenants    uint32
		want       int
	}{{true, 1, overloadRate}, {true, 10, overloadRate}, {true, 3 * overloadRate, 3 * overloadRate}, {false, 10, 10 * burst}} {
		synctest.Test(t, func(t *testing.T) {
			l := newLog(nil, "")
			l.cfg.Overloaded = func() bool { return test.overloaded }
			flood := func() (logged int) {
				for range burst {
					for tenant := range test.tenants {
						if l.offer(1+tenant, "ResourceExhausted", callinfo.NewID(nil)) {
							logged++
						}
					}
				}
				return logged
			}
			first := flood()
			time.Sleep(time.Second)
			if next := flood(); first != test.want || next > first || next < int(test.tenants) {
				t.Errorf("%+v: %d calls were logged in the first second, and %d in the next", test, first, next)
			}
		})
	}
}

func TestFileIsBoundedOutlastsARestartAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := engine.MemFS()
		lines := func() int {
			var f file
			if err := newLog(fs, "calls").load(&f); err != nil || f.damaged {
				t.Fatalf("%+v, %v", f, err)
			}
			return f.lines
		}
		l, stop := start(t, fs, "calls")
		l.offer(1, "OK", 1)
		for id := range callinfo.ID(13_000) {
			if id%100 == 0 {
				time.Sleep(100 * time.Second)
			}
			l.offer(2, "OK", id+1)
		}
		stop()
		l, _ = start(t, fs, "calls")
		l.want(t, 1, 1)
		if l.want(t, 2, queueCallsMax); lines() > 3000 {
			t.Errorf("the file has %d lines", lines())
		}
		time.Sleep(9 * 24 * time.Hour)
		if l.want(t, 0, 0); lines() != 0 {
			t.Errorf("the file still has %d lines", lines())
		}
	})
}

func TestSavesAfterTheDiskIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := engine.MemFS()
		l, _ := start(t, fs, "missing/calls")
		l.offer(1, "OK", 1)
		synctest.Wait()
		if err := fs.MkdirAll("missing", 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * retryInterval)
		next, _ := start(t, fs, "missing/calls")
		next.want(t, 1, 1)
	})
}

// Whatever the file holds, a call that is added after it survives a restart.
func FuzzDamagedFile(f *testing.F) {
	f.Add([]byte("{\"tenant_id\":1}\n\x00\n{\"tenant"))
	f.Add(make([]byte, lineBytesMax+1))
	f.Fuzz(func(t *testing.T, content []byte) {
		fs, id := engine.MemFS(), callinfo.NewID(nil)
		if err := engine.WriteFile(fs, "calls", content); err != nil {
			t.Fatal(err)
		}
		l, stop := start(t, fs, "calls")
		l.offer(1, "OK", id)
		stop()
		l, _ = start(t, fs, "calls")
		if calls, err := l.List(t.Context(), 1, 9, func(_ Key, e *Entry) bool { return e.ID == id }); len(calls) != 1 {
			t.Errorf("%v, %v", calls, err)
		}
	})
}
