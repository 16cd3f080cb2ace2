package main

import (
	"fmt"
	"math"

	"github.com/vipkv/vipkv/chaos/measure"
)

// overall returns a figure of all windows together. Rates and costs count all operations and all time. Failures add up, and
// the other figures are means.
func overall(windows []figures, name string) float64 {
	mean := func(figure string) float64 {
		return measure.Mean(windows, func(f figures) float64 { return f[figure] })
	}
	switch name {
	case rate:
		return mean(completed) / measure.Mean(windows, func(f figures) float64 { return f[completed] / f[rate] })
	case serverCPU, clientCPU, kernelCPU, switches, backgroundCPU, deviceIO, allocated, compactedPerOp:
		return measure.Mean(windows, func(f figures) float64 { return f[name] * f[completed] }) / mean(completed)
	case failures:
		return math.Round(mean(name) * float64(len(windows)))
	}
	return mean(name)
}

func ratioOf(ours, theirs []figures, name string) float64 {
	return overall(ours, name) / overall(theirs, name)
}

// span is a figure of all windows together, with its extremes in single ones.
type span struct{ low, all, high float64 }

func spanOf(windows []figures, name string) span {
	s := span{math.Inf(1), overall(windows, name), 0}
	for _, f := range windows {
		s.low, s.high = min(s.low, f[name]), max(s.high, f[name])
	}
	return s
}

func (s span) String() string {
	return fmt.Sprintf("%s (%s-%s)", readable(s.all), readable(s.low), readable(s.high))
}
