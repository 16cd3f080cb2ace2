package usage

import (
	"cmp"
	"encoding/csv"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Sums adds up rows by customer, so a replaced tenant and its successor have one sum. The zero value is empty.
type Sums struct{ byPayer map[payer]*vipkvpb.Usage }

// Add adds a row. The rows of a customer must come in the order of their hours.
func (s *Sums) Add(row *vipkvpb.Usage) {
	if s.byPayer == nil {
		s.byPayer = map[payer]*vipkvpb.Usage{}
	}
	p := payer{name: row.Tenant, customer: cmp.Or(row.CustomerId, row.TenantId)}
	sum := s.byPayer[p]
	if sum == nil {
		sum = &vipkvpb.Usage{HourMs: row.HourMs, Tenant: p.name, CustomerId: p.customer}
		s.byPayer[p] = sum
	}
	sum.TenantId, sum.Copy = row.TenantId, row.Copy
	sum.Units += row.Units
	sum.Requests += row.Requests
	sum.Refusals += row.Refusals
	sum.ReceivedBytes += row.ReceivedBytes
	sum.SentBytes += row.SentBytes
	sum.StoredBytes = cmp.Or(row.StoredBytes, sum.StoredBytes)
}

// Rows returns one row for each customer, ordered by name. It has the first hour, and the last tenant id and stored bytes.
func (s *Sums) Rows() []*vipkvpb.Usage {
	return slices.SortedFunc(maps.Values(s.byPayer), func(a, b *vipkvpb.Usage) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.TenantId, b.TenantId))
	})
}

// CSV writes rows as comma-separated values.
type CSV struct {
	out *csv.Writer
	// notText matches what a spreadsheet may take for a formula, a number, a date or a truth value.
	notText *regexp.Regexp
}

// NewCSV returns a CSV that has written its heading. Flush must follow the last row.
func NewCSV(w io.Writer) *CSV {
	c := &CSV{out: csv.NewWriter(w), notText: regexp.MustCompile(
		`(?i)^([^a-z]|(true|false)$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-. ]?\d[-.\d]*$)`)}
	_ = c.out.Write([]string{"hour", "tenant", "tenant_id", "units", "requests", "refusals",
		"received_bytes", "sent_bytes", "stored_bytes", "copy"}) // Flush returns the error
	return c
}

// Write writes a row. A name that a spreadsheet would not keep as text gets an apostrophe in front.
func (c *CSV) Write(row *vipkvpb.Usage) error {
	name, stored := row.Tenant, ""
	if c.notText.MatchString(name) {
		name = "'" + name
	}
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	if row.StoredBytes != nil {
		stored = number(*row.StoredBytes)
	}
	return c.out.Write([]string{time.UnixMilli(row.HourMs).UTC().Format(time.RFC3339), name,
		number(uint64(row.TenantId)), number(row.Units), number(row.Requests), number(row.Refusals),
		number(row.ReceivedBytes), number(row.SentBytes), stored, row.Copy})
}

// Flush writes what is buffered.
func (c *CSV) Flush() error {
	c.out.Flush()
	return c.out.Error()
}
