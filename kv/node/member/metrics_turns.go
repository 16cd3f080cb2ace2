package member

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/txn/turn"
)

// registerTurns adds the metrics of the transactions that block other writers.
func (m *Member) registerTurns(r prometheus.Registerer) {
	stats := func() (turn.Stats, bool) { return m.executor.TurnStats(), true }
	r.MustRegister(&gauges[turn.Stats]{get: stats, counters: []gauge[turn.Stats]{
		newGauge("turns_total", "Turns that transactions have got on this node.",
			func(s turn.Stats) float64 { return float64(s.Begun) }),
		newGauge("turn_blocked_writes_total", "Attempts of writes that a transaction's turn has held back; vipkv debug locks shows whose.",
			func(s turn.Stats) float64 { return float64(s.Blocked) }),
		newGauge("turn_refused_transactions_total", "Transactions that got no further turn, because they had blocked writes for too long.",
			func(s turn.Stats) float64 { return float64(s.Exhausted) }),
	}})
}
