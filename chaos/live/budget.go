package live

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/report"
)

// budget is one parsed entry of Plan.Budgets. Its limit is in nanoseconds, in percent, or a count, depending on the
// name.
type budget struct {
	name  string
	text  string // the limit as written in the plan
	limit float64
}

// budgets parses the plan's budgets and sorts them by name.
func (p *Plan) budgets() (out []budget, err error) {
	for _, name := range slices.Sorted(maps.Keys(p.Budgets)) {
		b := budget{name: name, text: p.Budgets[name]}
		parts := strings.Split(name, ".")
		switch {
		case name == "gap.max", name == "recovery.max":
			b.limit, err = limitTime(b.text)
		case len(parts) == 3 && parts[0] == "gap" && parts[2] == "max":
			if _, err = fault(parts[1]); err == nil {
				b.limit, err = limitTime(b.text)
			}
		case name == "errors.max":
			b.limit, err = percent(b.text)
		case name == "ops.min":
			b.limit, err = strconv.ParseFloat(b.text, 64)
		default:
			err = fmt.Errorf("want gap.max, gap.FAULT.max, recovery.max, errors.max or ops.min")
		}
		if err != nil {
			return nil, fmt.Errorf("budget %s: %w", name, err)
		}
		out = append(out, b)
	}
	return out, nil
}

func limitTime(s string) (float64, error) {
	d, err := time.ParseDuration(s)
	if err == nil && d <= 0 {
		err = fmt.Errorf("%s is not positive", s)
	}
	return float64(d), err
}

func percent(s string) (float64, error) {
	number, ok := strings.CutSuffix(strings.TrimSpace(s), "%")
	f, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if !ok || err != nil || f < 0 || f > 100 {
		return 0, fmt.Errorf("%q is not a percentage from 0%% to 100%%", s)
	}
	return f, nil
}

// stopShare returns the fraction of failed probe writes, from 0 to 1, at which the run ends early. It returns 0 if the
// plan has no such condition.
func (p *Plan) stopShare() (float64, error) {
	if p.StopIf.Errors == "" {
		return 0, nil
	}
	f, err := percent(p.StopIf.Errors)
	if err == nil && f == 0 {
		err = fmt.Errorf("0%% would end every run")
	}
	if err != nil {
		return 0, fmt.Errorf("stop-if: %w", err)
	}
	return f / 100, nil
}

// measured is the data that budgets are checked against.
type measured struct {
	probes   []history.Op
	faults   []history.Fault
	recovery time.Duration // longest time from an undo until the cluster was healthy
	acked    int           // acknowledged operations of the workloads
}

// judge checks each budget. A budget for which nothing was measured counts as broken.
func (m *measured) judge(all []budget) (out []report.Budget) {
	for _, b := range all {
		r := report.Budget{Name: b.name, Limit: b.text}
		switch {
		case b.name == "gap.max":
			gap := m.longest(nil)
			r.Value = gap.Round(time.Millisecond).String()
			r.OK = float64(gap) <= b.limit && len(m.probes) > 0
		case strings.HasPrefix(b.name, "gap."):
			name := strings.Split(b.name, ".")[1]
			mine := func(f history.Fault) bool { return f.Name == name && f.Bit }
			gap, n := m.longest(mine), 0
			for _, f := range m.faults {
				if mine(f) {
					n++
				}
			}
			r.Value = fmt.Sprintf("%v, of %d", gap.Round(time.Millisecond), n)
			r.OK = float64(gap) <= b.limit && n > 0 && len(m.probes) > 0
		case b.name == "recovery.max":
			r.Value, r.OK = m.recovery.Round(time.Millisecond).String(), float64(m.recovery) <= b.limit
		case b.name == "errors.max":
			share := 100 * m.failed()
			r.Value, r.OK = fmt.Sprintf("%.2f%%", share), share <= b.limit && len(m.probes) > 0
		case b.name == "ops.min":
			r.Value, r.OK = strconv.Itoa(m.acked), float64(m.acked) >= b.limit
		}
		out = append(out, r)
	}
	return out
}

// failed returns the share of the probes' writes that were not acknowledged.
func (m *measured) failed() float64 {
	if len(m.probes) == 0 {
		return 1
	}
	n := 0
	for i := range m.probes {
		if m.probes[i].Type != history.OK {
			n++
		}
	}
	return float64(n) / float64(len(m.probes))
}

// aftermath is how long after a fault's end a new gap still counts as caused by it.
const aftermath = 5 * time.Second

// longest returns the longest time between two acknowledged writes of one key. It counts only gaps that overlap a fault
// for which match returns true, or that fault's aftermath. If match is nil, it counts all gaps.
func (m *measured) longest(match func(history.Fault) bool) time.Duration {
	for _, gap := range check.Measure(m.probes, check.ByKey) { // the longest first
		if match == nil || slices.ContainsFunc(m.faults, func(f history.Fault) bool {
			return match(f) && gap.Within(f.Start, f.End+int64(aftermath)) > 0
		}) {
			return gap.Length()
		}
	}
	return 0
}
