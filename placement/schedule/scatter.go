package schedule

import "fmt"

// scatterBytesMax is the size up to which a range counts as empty.
const scatterBytesMax = 1 << 20

// Scatter begins to move one replica of an empty range, which a load will soon fill, to a store with fewer replicas. Balancing would
// do so only later, and copy the data. Scatter reports whether another call may move another replica.
func (p *Planner) Scatter(r *Range) (unfinished bool) {
	if !p.movable(r) {
		return true
	}
	if r.Bytes > scatterBytesMax || !p.view.healthy(r) {
		return false
	}
	var source, target *load
	gain := 1 // a move across this difference would only reverse it
	for _, rep := range r.Desc.GetReplicas() {
		from := p.view.loadOf(rep)
		for _, to := range p.balancedStores() {
			if from.replicas-to.replicas <= gain || to.Pool != from.Pool || !p.view.mayMove(r, from, to) {
				continue
			}
			if unfinished = true; to.incoming < p.balanceMovesMax() {
				source, target, gain = from, to, from.replicas-to.replicas
			}
		}
	}
	if source != nil {
		reason := fmt.Sprintf("a load will fill it, and store %d has %d replicas, store %d has %d", source.ID, source.replicas, target.ID, target.replicas)
		p.begin(moveOperator(r, MoveReplica, reason, source.ID, target.ID), r)
	}
	return unfinished
}
