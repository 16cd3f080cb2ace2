package node

import (
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/raftstore/engine"
)

// linger implements fair.Config.Linger. It sleeps in the kernel, because an idle process rounds Go's timers up to a millisecond.
func linger() {
	runtime.Gosched()
	_, _ = unix.Select(0, nil, nil, nil, &unix.Timeval{Usec: 50}) // a signal only shortens the pause
}

// publishScheduler passes the scheduler to those who have started before it: the engine, and the process.
func (n *Node) publishScheduler() {
	n.scheduler.Store(n.member.Scheduler())
	if n.cfg.OnScheduler != nil {
		n.cfg.OnScheduler(n.member.Scheduler())
	}
}

// foreground implements engine.Options.Foreground.
func (n *Node) foreground() engine.Foreground {
	f, _ := n.scheduler.Load().(engine.Foreground)
	return f
}
