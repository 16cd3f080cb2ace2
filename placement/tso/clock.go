package tso

// slewDivisor limits how fast the cluster's time is adjusted: in each second the cluster's time gains or loses at most
// 1/slewDivisor of a second.
const slewDivisor = 10

// Clock is the cluster's time as one oracle keeps it. It advances with a monotonic clock, but runs slightly faster or
// slower until it has reached a target (see Aim). It reads no clock itself: callers pass mono, the reading of the
// monotonic clock. All times are in microseconds. The zero value begins at 0.
type Clock struct {
	baseTime int64 // the cluster's time when the monotonic clock showed baseMono
	baseMono int64 // the monotonic clock at the last Aim or Forward
	gap      int64 // the target minus baseTime: the time still to gain or, if negative, to lose
}

// At returns the cluster's time at the monotonic reading mono. It never goes back. Between two calls it advances by 0.9
// to 1.1 times the elapsed time.
func (c *Clock) At(mono int64) int64 {
	elapsed := max(0, mono-c.baseMono)
	slewMax := elapsed / slewDivisor
	return c.baseTime + elapsed + min(max(c.gap, -slewMax), slewMax)
}

// Aim sets the target, which is the interval [low, high] at the monotonic reading mono. The interval then moves forward
// with the monotonic clock. The cluster's time runs faster than the monotonic clock while it is below the interval,
// slower while it is above, and equally fast inside.
func (c *Clock) Aim(mono, low, high int64) {
	elapsed := max(0, mono-c.baseMono)
	// Clock.At divides the elapsed time by slewDivisor and rounds down. Carry the remainder over to the next period, or
	// frequent calls would round the adjustment down to nothing.
	remainder := elapsed % slewDivisor
	c.baseTime, c.baseMono = c.At(c.baseMono+elapsed-remainder), c.baseMono+elapsed-remainder
	c.gap = min(max(c.baseTime, low-remainder), high-remainder) - c.baseTime
}

// Forward makes the cluster's time jump to the value to, unless the time is already later. It also clears the target.
// Until the next Aim, the time runs as fast as the monotonic clock.
func (c *Clock) Forward(mono, to int64) {
	*c = Clock{baseTime: max(c.At(mono), to), baseMono: max(c.baseMono, mono)}
}
