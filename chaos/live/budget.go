package live

import (
	"cmp"
	"errors"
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

func parsePercent(s string) (float64, error) {
	number, ok := strings.CutSuffix(strings.TrimSpace(s), "%")
	f, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if !ok || err != nil || f < 0 || f > 100 {
		return 0, fmt.Errorf("%q is not a percentage from 0%% to 100%%", s)
	}
	return f, nil
}

// stopThreshold returns the fraction of failed probe writes at which the run ends early, or 0 without Plan.StopIf.
func (p *Plan) stopThreshold() (float64, error) {
	if p.StopIf.Errors == "" {
		return 0, nil
	}
	f, err := parsePercent(p.StopIf.Errors)
	if err == nil && f == 0 {
		err = fmt.Errorf("a threshold of 0%% would end every run")
	}
	if err != nil {
		return 0, fmt.Errorf("stop-if: %w", err)
	}
	return f / 100, nil
}

// measurements is the data that budgets are checked against.
type measurements struct {
	probes   []history.Op // the writes of the probes
	faults   []history.Fault
	recovery time.Duration // longest time from an undo until the cluster was healthy
	ok       int           // acknowledged operations of the workloads
}

// judge checks the budgets of a plan, in the order of their names. It returns an error if a budget cannot be parsed.
func (m *measurements) judge(budgets map[string]string) (out []report.Budget, err error) {
	for _, name := range slices.Sorted(maps.Keys(budgets)) {
		b := report.Budget{Name: name, Limit: budgets[name]}
		if b.Value, b.OK, err = m.compare(name, b.Limit); err != nil {
			return nil, fmt.Errorf("budget %s: %w", name, err)
		}
		out = append(out, b)
	}
	return out, nil
}

// compare returns the measured value of a budget, and whether it is within the limit. A budget for gaps or errors
// counts as exceeded if there was nothing to measure.
func (m *measurements) compare(name, limit string) (value string, kept bool, err error) {
	probed := len(m.probes) > 0
	switch parts := strings.Split(name, "."); {
	case name == "gap.max":
		value, kept, err = atMost(m.longestGap(nil), limit)
		return value, kept && probed, err
	case len(parts) == 3 && parts[0] == "gap" && parts[2] == "max":
		_, nameErr := findFault(parts[1])
		matches := func(f history.Fault) bool { return f.Name == parts[1] && f.Effective }
		n := 0
		for _, f := range m.faults {
			if matches(f) {
				n++
			}
		}
		value, kept, err = atMost(m.longestGap(matches), limit)
		return fmt.Sprintf("%s in %d faults", value, n), kept && probed && n > 0, cmp.Or(nameErr, err)
	case name == "recovery.max":
		return atMost(m.recovery, limit)
	case name == "errors.max":
		maxPercent, err := parsePercent(limit)
		all := max(1, len(m.probes))
		failed := 100 * float64(all-history.CountAll(m.probes).OK) / float64(all)
		return fmt.Sprintf("%.2f%%", failed), failed <= maxPercent && probed, err
	case name == "ops.min":
		minOps, err := strconv.ParseFloat(limit, 64)
		return strconv.Itoa(m.ok), float64(m.ok) >= minOps, err
	}
	return "", false, errors.New("want gap.max, gap.FAULT.max, recovery.max, errors.max or ops.min")
}

// atMost formats d and reports whether it is within limit.
func atMost(d time.Duration, limit string) (value string, kept bool, err error) {
	bound, err := time.ParseDuration(limit)
	if err == nil && bound <= 0 {
		err = fmt.Errorf("%s is not positive", limit)
	}
	return d.Round(time.Millisecond).String(), d <= bound, err
}

// aftermath is the time after a fault's end in which a gap is still attributed to that fault.
const aftermath = 5 * time.Second

// longestGap returns the longest gap, which is a time without an acknowledged write to one probe's key. If match is not
// nil, it selects faults, and only gaps that overlap a selected fault or its aftermath count.
func (m *measurements) longestGap(match func(history.Fault) bool) time.Duration {
	for _, gap := range check.Gaps(m.probes, check.ByKey) { // the longest first
		if match == nil || slices.ContainsFunc(m.faults, func(f history.Fault) bool {
			return match(f) && gap.Within(f.Start, f.End+int64(aftermath)) > 0
		}) {
			return gap.Length()
		}
	}
	return 0
}
