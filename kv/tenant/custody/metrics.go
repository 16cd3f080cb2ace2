package custody

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/tenant"
)

// metrics describes the rotations that this node carries out.
type metrics struct{ rotations, leftBytes, leftSeconds prometheus.Gauge }

func newMetrics(r prometheus.Registerer) metrics {
	gauge := func(name, help string) prometheus.Gauge {
		g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
		r.MustRegister(g)
		return g
	}
	return metrics{
		rotations:   gauge("vipkv_key_rotations", "Tenants whose keys are being rotated; 0 except on the placement driver's node."),
		leftBytes:   gauge("vipkv_key_rotation_left_bytes", "Estimate of what the present passes of key rotations have yet to cover."),
		leftSeconds: gauge("vipkv_key_rotation_left_seconds", "Estimate of the time that the longest of these passes has left; 0 if unknown."),
	}
}

func (m metrics) set(list []*tenant.Rotation) {
	var bytes uint64
	var ms int64
	for _, rot := range list {
		pass := rot.Progress.GetPass()
		bytes, ms = bytes+pass.GetTotalBytes()-pass.GetDoneBytes(), max(ms, pass.GetLeftMs())
	}
	m.rotations.Set(float64(len(list)))
	m.leftBytes.Set(float64(bytes))
	m.leftSeconds.Set(float64(ms) / 1000)
}
