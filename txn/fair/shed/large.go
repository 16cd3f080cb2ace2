package shed

// Large calls have a Node of their own, whose limit counts bytes. Under one limit, a few of them would take the room of
// hundreds of small calls, and their times would pass for those of a long queue (I7).

const (
	// LargeBytes is the Call.Bytes from which a call is large.
	LargeBytes = 16 << 10
	// A large call takes a place for each placeBytes, up to countedBytesMax. Of a still larger call, only that part of its time counts.
	placeBytes, countedBytesMax = 4 << 10, 1 << 20
	// So many calls may run whatever their size, so that one is evaluated while the other is replicated.
	callsMin = 2
	// Few large calls end in a tick, so their times are remembered for largeMemory times as long.
	largeMemory = 4
)

func (c *Call) isLarge() bool { return c.Bytes >= LargeBytes }

// places returns how much of the limit the call takes.
func (c *Call) places() int {
	if !c.isLarge() {
		return 1
	}
	return min(c.Bytes, countedBytesMax) / placeBytes
}

// countedPart returns the part of the call that its places stand for.
func (c *Call) countedPart() float64 { return countedBytesMax / float64(max(c.Bytes, countedBytesMax)) }

// Large returns the Node of the large calls. n ticks and advances it, and includes its calls in Calls, Load and Counts.
func (n *Node) Large() *Node { return n.large }

// For returns the Node to which a call must be passed: n or n.Large().
func (n *Node) For(c *Call) *Node {
	if c.isLarge() {
		return n.large
	}
	return n
}

// queueMax returns how many calls may be ahead of c on an overloaded node. A call that would wait in vain is refused at once,
// because receiving it is a good part of its cost.
func (n *Node) queueMax(c *Call) float64 {
	wait, least := queueTime, float64(limitMin)
	if c.isLarge() && c.HidesDeadline {
		least = 0
	} else if c.isLarge() {
		least = min(least, n.patience(c)*n.rate()-1)
	} else if c.HidesDeadline {
		wait = hiddenWaitMax / 2 // calls end in batches, so many wait for longer than the mean
	}
	return max(wait*n.rate(), least)
}
