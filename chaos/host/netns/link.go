package netns

import "time"

// Host is a machine on the network; nodes count from 1.
type Host int

// Clients is the host of the test program itself. All database clients that the program creates are on this host.
const Clients Host = 250

// Link is the rule for packets from one host to another. The zero Link passes all packets without delay.
type Link struct {
	// Cut drops all packets without notice.
	Cut bool
	// Loss and Duplicate are probabilities for each packet.
	Loss, Duplicate float64
	// Delay is added to each packet. A random time of up to Jitter is added too, which can reorder packets.
	Delay, Jitter time.Duration
}

// Counters counts the packets from one host to another.
type Counters struct {
	Passed     uint64 // forwarded, at once or delayed; each copy counts
	Cut        uint64 // dropped because the link was cut
	Lost       uint64 // dropped by Loss
	Duplicated uint64 // forwarded twice
	Delayed    uint64 // queued because of Delay or Jitter; each copy counts
	Overflow   uint64 // dropped because the queue of delayed packets was full
	Matched    uint64 // packets that contained the pattern given to Network.Watch
}

func (c *Counters) add(o Counters) {
	c.Passed += o.Passed
	c.Cut += o.Cut
	c.Lost += o.Lost
	c.Duplicated += o.Duplicated
	c.Delayed += o.Delayed
	c.Overflow += o.Overflow
	c.Matched += o.Matched
}

// pair is one direction between two hosts.
type pair struct{ from, to Host }
