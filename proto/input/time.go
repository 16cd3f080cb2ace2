package input

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto"
)

// ErrNoZone is the cause of the error for a time that does not say which zone it is in.
var ErrNoZone = errors.New("has no time zone")

// FormatTime writes a time in UTC, to the second, in a form that every parser of this package reads.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// ParseTime reads a point in time that a user has typed: one that ParseTimeIn accepts and that names its zone, or one
// that Relative accepts. A relative time counts from this machine's clock.
func ParseTime(text string) (time.Time, error) {
	if t, ok := Relative(text, time.Now()); ok {
		return t, nil
	}
	return ParseTimeIn(text, nil)
}

// Relative reads a time that is relative to now: "now", or a duration before it, written as "-5m" or "5m ago".
func Relative(text string, now time.Time) (t time.Time, ok bool) {
	s := strings.TrimSpace(text)
	if strings.EqualFold(s, "now") {
		return now, true
	}
	if s, ok = strings.CutPrefix(s, "-"); !ok {
		s, ok = strings.CutSuffix(s, " ago")
	}
	ago, err := ParseDuration(s)
	if !ok || err != nil || ago < 0 {
		return time.Time{}, false
	}
	return now.Add(-ago), true
}

// ParseTimeIn reads an absolute time. It accepts RFC 3339 (2026-12-27T09:29:34Z), also with a space for the T, without
// seconds, without separators (20261227T092934Z), or with a zone such as +01, +0100 or UTC. It also accepts the time
// since 1970, as UnixTime does. A date or a time without a zone is in zone, or is refused if zone is nil.
func ParseTimeIn(text string, zone *time.Location) (time.Time, error) {
	s := strings.ToUpper(strings.TrimSpace(text))
	whole, fraction, _ := strings.Cut(s, ".")
	if n, err := ParseInt[int64](whole); err == nil && strings.Trim(fraction, "0123456789") == "" {
		if t, unit := UnixTime(n); unit != 0 {
			part, _ := time.ParseDuration("0." + fraction + "s") // cannot fail: fraction has only digits
			return t.Add(part / (time.Second / unit)), nil
		}
	}
	if len(s) > len(time.DateOnly) && s[len(time.DateOnly)] == ' ' {
		s = strings.Replace(s, " ", "T", 1)
	}
	if rest, ok := strings.CutSuffix(s, "UTC"); ok {
		s = strings.TrimSpace(rest) + "Z"
	}
	const seconds, minutes = "2006-01-02T15:04:05", "2006-01-02T15:04"
	for _, layout := range []string{seconds, minutes, "20060102T150405"} {
		for _, offset := range []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"} {
			if t, err := time.Parse(layout+offset, s); err == nil {
				return t, nil
			}
		}
	}
	for _, layout := range []string{seconds, minutes, time.DateOnly} {
		t, err := time.Parse(layout, s)
		switch {
		case err == nil && zone == nil:
			return time.Time{}, fmt.Errorf("%q %w; for UTC, write %s", text, ErrNoZone, t.Format(time.RFC3339))
		case err == nil:
			return time.ParseInLocation(layout, s, zone)
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time; write it as 2026-12-27T09:29:34Z, or in seconds since 1970", text)
}

// UnixTime converts a count since 1970 whose unit is not known. For the years 2001 to 2262, the number of digits tells
// the unit: 10 for seconds, 13 for milliseconds, 16 for microseconds and 19 for nanoseconds. For any other n, unit is 0.
func UnixTime(n int64) (t time.Time, unit time.Duration) {
	for unit = time.Second; unit > 0; unit /= 1000 {
		perSecond := int64(time.Second / unit)
		if seconds := n / perSecond; seconds >= 1e9 && seconds < 1e10 {
			return time.Unix(seconds, n%perSecond*int64(unit)).UTC(), unit
		}
	}
	return time.Time{}, 0
}

// ParseTimestamp reads a timestamp of the cluster, such as a version, or a time that ParseTime accepts. A time stands
// for the first timestamp of its millisecond.
//
// The two cannot be confused: the timestamps of the years 1982 to 2090 have 18 digits, which no count that UnixTime
// accepts has. A number of up to 9 digits is also a timestamp, one that precedes all data, and one from
// 2^63-1 on follows all data.
func ParseTimestamp(text string) (uint64, error) {
	if n, err := ParseInt[uint64](text); err == nil && (n < 1e9 || (n >= 1e17 && n < 1e18) || n >= math.MaxInt64) {
		return n, nil
	}
	t, err := ParseTime(text)
	switch {
	case errors.Is(err, ErrNoZone):
		return 0, err
	case err != nil:
		return 0, fmt.Errorf("%q is neither a version (18 digits) nor a time such as 2026-12-27T09:29:34Z or -5m", text)
	case t.UnixMilli() <= 0 || t.Year() > 3000:
		return 0, fmt.Errorf("%q is not in the years 1970 to 3000", text)
	}
	return uint64(proto.MakeTimestamp(t.UnixMilli(), 0)), nil
}
