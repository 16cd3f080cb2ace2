package policy

const (
	// reservedBurst is the time for which an unused reserved rate is saved.
	reservedBurst = 0.5
	// Work only estimates request units, and calls come at random. So a reservation covers reservedSlack times its rate.
	reservedSlack = 1.5
)

// Reservation is the token bucket of a tenant's reserved rate. The zero value covers nothing.
type Reservation struct {
	// Rate is in request units per second.
	Rate   float64
	fullAt float64 // when all that was taken is paid for
}

// Covers reports whether so much work is within the rate.
func (r *Reservation) Covers(now, work float64) bool {
	rate := reservedSlack * r.Rate
	return rate > 0 && max(0, r.fullAt-now)*rate+work <= reservedBurst*rate+quietPresence
}

// Take charges the work if it is within the rate, and reports whether it is.
func (r *Reservation) Take(now, work float64) bool {
	covered := r.Covers(now, work)
	if covered {
		r.fullAt = max(r.fullAt, now) + work/(reservedSlack*r.Rate)
	}
	return covered
}
