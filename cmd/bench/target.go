package main

import (
	"slices"
)

// figures are the results of one window, by name.
type figures map[string]float64

// The names of figures.
const (
	rate       = "ops/s"
	completed  = "operations" // that succeeded within the window
	p50        = "p50 ms"
	p90        = "p90 ms"
	p99        = "p99 ms"
	p999       = "p99.9 ms"
	serverCPU  = "server us/op" // processor time of the three nodes
	clientCPU  = "client us/op"
	kernelCPU  = "kernel I/O us/op" // processor time of the kernel's I/O threads
	switches   = "switches/op"      // of threads, on the whole machine
	memory     = "server MB"
	deviceIO   = "device B/op" // bytes that the whole machine has written to the block device
	otherCores = "other cores" // processors used by neither the systems, the kernel's I/O threads, nor this program
	failures   = "errors"
)

// target is the ratio of VIPKV's figure to etcd's that a cell should reach.
type target struct {
	workload string
	callers  int
	figure   string
	ratio    float64
}

func targets() []target {
	return []target{
		{"put", 1, rate, 1}, {"put", 64, rate, 2}, {"put", 256, rate, 2},
		{"put", 64, p99, .5}, {"put", 256, serverCPU, .5},
		{"get", 1, rate, 4}, {"get", 64, rate, 6}, {"get", 256, rate, 6},
		{"get", 64, p99, .25}, {"get", 256, serverCPU, .15},
		{"95/5", 1, rate, 2.5}, {"95/5", 64, rate, 4}, {"95/5", 256, rate, 4},
		{"95/5", 64, p99, .3},
		{"scan", 1, rate, 1.2}, {"scan", 64, rate, 2}, {"scan", 256, rate, 2},
		{"scan", 64, p99, .5},
		{"transfer", 1, rate, 1}, {"transfer", 64, rate, 2.2}, {"transfer", 256, rate, 2},
		{"transfer", 64, p99, .5},
	}
}

// targets returns the targets of a cell.
func (c cell) targets() []target {
	return slices.DeleteFunc(targets(), func(t target) bool {
		return t.workload != c.name || t.callers != c.callers
	})
}

// cells returns the cells that have a target. If all is true, it returns the other cells too.
func cells(all bool) (out []cell) {
	for _, w := range workloads() {
		for _, callers := range []int{1, 64, 256, 0} {
			if c := (cell{w, callers}); all || len(c.targets()) > 0 {
				out = append(out, c)
			}
		}
	}
	return out
}

// noise is the relative error of a measured ratio. A ratio this close to its target counts as neither met nor missed.
const noise = 0.1

// verdict compares a ratio with the target. It returns "level" if the two differ by no more than the noise, and
// otherwise "met" or "missed".
func (t target) verdict(ratio float64) string {
	reached := ratio / t.ratio
	if t.figure != rate { // less is better
		reached = t.ratio / ratio
	}
	switch {
	case reached > 1+noise:
		return "met"
	case reached >= 1-noise:
		return "level"
	}
	return "missed"
}
