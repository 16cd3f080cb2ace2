package console

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// usageInterval is how long a sum of usage lasts. Calls appear in it within about a minute.
	usageInterval = 20 * time.Second
	// usageRowsMax bounds the hours of tenants that a page adds up.
	usageRowsMax = 50_000
	// tooMuchUsageInterval is how long a page says that a time has more, before it reads them again.
	tooMuchUsageInterval = 10 * time.Minute
)

var errTooMuchUsage = fmt.Errorf("this time has over %d rows; choose a shorter one, or use vipkv tenant usage", usageRowsMax)

// usage is the sum of rows of usage.
type usage struct {
	startMs    int64
	hours      []*vipkvpb.Usage          // one for each hour, also without calls
	byCustomer map[uint32]*vipkvpb.Usage // with the newest name
	tooMuch    bool                      // it has no sums, because there are over usageRowsMax rows
}

// usage returns the usage of one tenant, or for "" of all.
func (s *source) usage(ctx context.Context, tenant string, window time.Duration) (usage, error) {
	return fetchUsage(ctx, &s.cache, "usage of "+tenant, window, func(ctx context.Context, from, to time.Time) iter.Seq2[*vipkvpb.Usage, error] {
		return s.admin.Usage(ctx, tenant, from, to)
	})
}

// usageRows reads the rows of a time.
type usageRows func(ctx context.Context, from, to time.Time) iter.Seq2[*vipkvpb.Usage, error]

// fetchUsage returns a cached sum. That there are too many rows is costly to find, so it is remembered for longer.
func fetchUsage(ctx context.Context, c *cache, key string, window time.Duration, rows usageRows) (usage, error) {
	u, err := fetch(ctx, c, fmt.Sprint(window, " ", key), func(ctx context.Context, _ usage) (usage, time.Duration, error) {
		u, err := sumUsage(ctx, window, rows)
		if u.tooMuch {
			return u, tooMuchUsageInterval, err
		}
		return u, usageInterval, err
	})
	if err == nil && u.tooMuch {
		err = errTooMuchUsage
	}
	return u, err
}

func sumUsage(ctx context.Context, window time.Duration, rows usageRows) (usage, error) {
	to := time.Now().Truncate(time.Hour).Add(time.Hour)
	u := usage{startMs: to.Add(-window).UnixMilli(), byCustomer: map[uint32]*vipkvpb.Usage{}}
	for range window / time.Hour {
		u.hours = append(u.hours, &vipkvpb.Usage{})
	}
	n := 0
	for row, err := range rows(ctx, to.Add(-window), to) {
		if n++; err != nil {
			return usage{}, err
		} else if n > usageRowsMax {
			return usage{tooMuch: true}, nil
		}
		customer := cmp.Or(row.CustomerId, row.TenantId)
		sum := cmp.Or(u.byCustomer[customer], &vipkvpb.Usage{})
		u.byCustomer[customer], sum.Tenant, sum.TenantId, sum.StoredBytes = sum, row.Tenant, row.TenantId, cmp.Or(row.StoredBytes, sum.StoredBytes)
		addUsage(sum, row)
		if i := (row.HourMs - u.startMs) / time.Hour.Milliseconds(); 0 <= i && i < int64(len(u.hours)) {
			addUsage(u.hours[i], row)
		}
	}
	return u, nil
}

func addUsage(sum, row *vipkvpb.Usage) {
	sum.Units, sum.Requests, sum.Refusals = sum.Units+row.Units, sum.Requests+row.Requests, sum.Refusals+row.Refusals
	sum.ReceivedBytes, sum.SentBytes = sum.ReceivedBytes+row.ReceivedBytes, sum.SentBytes+row.SentBytes
}

func (u usage) charts(err error, note string) []widget {
	bars := func(title, unit string, of func(*vipkvpb.Usage) uint64) widget {
		l := line{Name: "this hour", Values: points{}}
		for _, hour := range u.hours {
			l.Values = append(l.Values, float64(of(hour)))
		}
		return widget{Title: title, Note: "by hour" + note, Width: 6, Error: failure(err), Empty: "Nothing was used in this time.",
			Chart: &chart{Unit: unit, Style: "bars", StartMs: u.startMs, StepMs: time.Hour.Milliseconds(), Lines: []line{l}}}
	}
	return []widget{bars("Request units", "count", (*vipkvpb.Usage).GetUnits),
		bars("Bytes received and sent", "bytes", func(h *vipkvpb.Usage) uint64 { return h.ReceivedBytes + h.SentBytes })}
}

// widget returns the totals of each customer, the highest first.
func (u usage) widget(err error, tenants names) widget {
	sums := slices.SortedFunc(maps.Values(u.byCustomer), func(a, b *vipkvpb.Usage) int {
		return cmp.Or(cmp.Compare(b.Units, a.Units), cmp.Compare(a.TenantId, b.TenantId))
	})
	t := &table{Columns: []string{"Tenant", ">Request units", ">Calls", ">Refused", ">Received", ">Sent", ">Stored"}, Brief: len(sums) < 2}
	for _, sum := range sums[:min(len(sums), rowsMax)] {
		name, stored := text(sum.Tenant), cell{}
		if tenants[sum.TenantId] != "" {
			name = tenantCell(sum.TenantId, sum.Tenant)
		}
		if sum.StoredBytes != nil {
			stored = number(float64(*sum.StoredBytes), size)
		}
		t.add(name, bar(float64(sum.Units), float64(sums[0].Units), whole), number(float64(sum.Requests), whole),
			number(float64(sum.Refusals), whole), number(float64(sum.ReceivedBytes), size), number(float64(sum.SentBytes), size), stored)
	}
	return widget{Title: "Totals", Note: cmp.Or(firstOf(len(t.Rows), len(sums)), "Calls appear within about a minute."),
		Error: failure(err), Empty: "Nothing was used in this time. Calls appear within about a minute.", Table: t}
}

// billCommand returns the command that prints the same totals. name may be empty.
func billCommand(name string, window time.Duration) widget {
	if name != "" {
		name = " " + argument(name)
	}
	return commandsWidget(0, command{"Export these totals", fmt.Sprintf("vipkv tenant usage --from -%.0fh --total --csv%s", window.Hours()-1, name)})
}

func (s *source) usagePart(ctx context.Context, q query) []widget {
	u, err := s.usage(ctx, q.Get("name"), q.window)
	totals := u.widget(err, s.names(ctx))
	totals.Chips = tenantChips(q)
	return append(u.charts(err, ""), totals, billCommand(q.Get("name"), q.window))
}

// tenantChips shows that a page is narrowed to one tenant, and leads back to all.
func tenantChips(q query) []choice {
	if q.Get("name") == "" {
		return nil
	}
	return []choice{{Text: "all tenants", Link: q.with("name", "")}, {q.Get("name"), q.with(), true}}
}

func (s *source) ownQuotaPart(ctx context.Context, q query) []widget {
	use, err := fetch(ctx, &s.cache, "own quota", every(pollInterval, s.data().Quota))
	if err != nil && !unanswered(err) {
		return []widget{dataWidget(widget{Title: "Quota and usage", Facts: []fact{}}, err)}
	}
	u, usageErr := fetchUsage(ctx, &s.cache, "own usage", q.window, s.data().Usage)
	return slices.Concat([]widget{quotaTiles(use, err)}, u.charts(usageErr, ""), []widget{u.widget(usageErr, nil), billCommand(use.GetTenant(), q.window)})
}
