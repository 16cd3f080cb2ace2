package turn

import (
	"bytes"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// listedMax bounds the result of Table.List.
const listedMax = 100

// Stats has the totals of a table.
type Stats struct {
	Begun     uint64 // times that an owner began to block writes
	Blocked   uint64 // attempts of writes
	Exhausted uint64 // owners that were refused because of their budgets
}

// Stats returns the totals since the table was made.
func (t *Table) Stats() Stats {
	return Stats{Begun: t.begun.Load(), Blocked: t.blocked.Load(), Exhausted: t.exhausted.Load()}
}

// Holder describes an owner that blocks writes. Held and Blocked cover all its turns on the store.
type Holder struct {
	Owner, Client string
	FirstKey      []byte
	Held          time.Duration
	Blocked       uint64
}

// List returns the oldest owners that block writes to a span.
func (t *Table) List(tenant proto.TenantID, within mvcc.Span) (list []Holder) {
	t.change(tenant, func(cs *claims, now time.Duration) {
		for _, c := range cs.all {
			if c.state != holding || !c.reads.overlap(spans{within}) {
				continue
			}
			b, first := c.budget, c.reads[0].Start
			if n := len(list); n > 0 && list[n-1].Owner == c.owner {
				if bytes.Compare(first, list[n-1].FirstKey) < 0 {
					list[n-1].FirstKey = first
				}
			} else if n < listedMax {
				list = append(list, Holder{c.owner, c.client, first, b.spent + now - b.since, b.blocked.Load()})
			}
		}
	})
	return list
}
