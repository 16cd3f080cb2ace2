package pace

import (
	"testing"
	"time"
)

func TestOnlyALastingDelayIsReported(t *testing.T) {
	m, s := Meter{CPUs: func() float64 { return 2 }}, sample{}
	wake := func(times int, late time.Duration) {
		for range times {
			s = sample{s.at.Add(time.Second), late, s.cpu + time.Second/4}
			m.add(s)
		}
	}
	if wake(samples-1, time.Millisecond); m.Report() != nil {
		t.Error("a starting node reports its pace")
	}
	wake(3, time.Minute)
	if p := m.Report(); p.DelayUs != 1000 || p.Cpus != 2 || p.CpusUsed != 0.25 {
		t.Errorf("after three pauses: %v", p)
	}
	for range 10 {
		wake(2, time.Millisecond)
		wake(1, 500*time.Millisecond)
	}
	if p := m.Report(); p.DelayUs != 500_000 {
		t.Errorf("with a pause in each second: %v", p)
	}
	if wake(samples, 80*time.Millisecond); m.Report().DelayUs != 80_000 {
		t.Errorf("while starved: %v", m.Report())
	}
}
