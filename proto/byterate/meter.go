package byterate

import (
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// A Meter goes by the last one to two meterWindows, and by at least meterWarmUp.
	meterWindow = 2 * time.Minute
	meterWarmUp = time.Second
)

// Meter estimates the time that some work has left. The zero value is ready to use. It is not safe for concurrent use.
type Meter struct{ older, newer reading }

type reading struct {
	at   time.Time
	done uint64
}

// Observe notes how many bytes are done now, and describes the work. If it has begun again, so does the measurement.
func (m *Meter) Observe(done, total uint64) *vipkvpb.WorkProgress {
	now := reading{time.Now(), done}
	if m.newer.at.IsZero() || done == 0 || done < m.newer.done {
		m.older, m.newer = now, now
	} else if now.at.Sub(m.newer.at) >= meterWindow {
		m.older, m.newer = m.newer, now
	}
	p := &vipkvpb.WorkProgress{DoneBytes: done, TotalBytes: max(total, done)}
	if took := now.at.Sub(m.older.at); took >= meterWarmUp && done > m.older.done {
		p.LeftMs = int64(float64(took.Milliseconds()) * float64(p.TotalBytes-done) / float64(done-m.older.done))
	}
	return p
}
