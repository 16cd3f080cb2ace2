// Package pace measures whether a node's process gets a CPU when it needs one. It sleeps for random times, and records
// how late it wakes up. A message that arrives at a random moment waits about as long. Neither the network nor the disk
// has a part in that delay. The placement driver compares the nodes' reports (ADR 0011).
package pace

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// samples covers about ten seconds. A pause also counts for the samples that it has prevented, up to weightMax in all.
	samples, weightMax = 48, 5
	// The sleeps vary, so that they do not keep step with the period of a CPU quota.
	sleepMin, sleepMax = 100 * time.Millisecond, 300 * time.Millisecond
)

type sample struct {
	at   time.Time
	late time.Duration
	cpu  time.Duration // of the process so far
}

// Meter keeps the latest samples. It is safe for concurrent use.
type Meter struct {
	// CPUs returns how many CPUs the process may use.
	CPUs func() float64

	mu     sync.Mutex
	recent [samples]sample // a ring
	taken  int
	cpus   float64
}

// Run takes samples until ctx ends.
func (m *Meter) Run(ctx context.Context) error {
	timer := time.NewTimer(sleepMax)
	defer timer.Stop()
	for {
		sleep := sleepMin + rand.N(sleepMax-sleepMin)
		due := time.Now().Add(sleep)
		timer.Reset(sleep)
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		}
		now := time.Now()
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for wrong arguments
		m.add(sample{now, now.Sub(due), time.Duration(usage.Utime.Nano() + usage.Stime.Nano())})
	}
}

func (m *Meter) add(s sample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for range min(1+2*s.late/(sleepMin+sleepMax), weightMax) {
		m.recent[m.taken%samples] = s
		if m.taken++; m.taken%samples == 0 {
			m.cpus = m.CPUs() // a container can be resized while it runs
		}
	}
}

// Report returns the pace for a heartbeat, or nil until there are enough samples.
func (m *Meter) Report() *internalpb.Pace {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.taken < samples {
		return nil
	}
	var late [samples]time.Duration
	for i, s := range m.recent {
		late[i] = s.late
	}
	slices.Sort(late[:])
	first, last := m.recent[m.taken%samples], m.recent[(m.taken-1)%samples]
	return &internalpb.Pace{DelayUs: late[samples/2].Microseconds(), Cpus: m.cpus,
		CpusUsed: float64(last.cpu-first.cpu) / float64(last.at.Sub(first.at))}
}
