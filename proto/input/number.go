package input

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Integer lists the types that ParseInt returns.
type Integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// ParseInt reads a decimal integer. Leading zeros mean nothing: 010 is ten. It also accepts underscores between digits,
// and the explicit prefixes 0x, 0o and 0b.
func ParseInt[T Integer](text string) (T, error) {
	digits, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if !negative {
		digits = strings.TrimPrefix(digits, "+")
	}
	for len(digits) > 1 && digits[0] == '0' && strings.IndexByte("0123456789_", digits[1]) >= 0 {
		digits = strings.TrimPrefix(digits[1:], "_")
	}
	magnitude, err := strconv.ParseUint(digits, 0, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("%q is not a whole number", text)
	}
	n, back := T(magnitude), uint64(T(magnitude))
	if negative {
		n = -n
		back = -uint64(n)
	}
	switch unsigned := ^T(0) > 0; {
	case negative && unsigned && magnitude != 0:
		return 0, fmt.Errorf("%q is negative", text)
	case err != nil || back != magnitude || (n != 0 && negative != (n < 0)):
		return 0, fmt.Errorf("%q is too large", text)
	}
	return n, nil
}

// ParseDuration reads a duration such as 500ms, 1h30m or 7d. It accepts all that time.ParseDuration does, the units d
// (24 hours) and w (7 days), and spaces after a number or a unit.
func ParseDuration(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(rest, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	part := regexp.MustCompile(`^(\d+\.?\d*|\.\d+) *(ns|us|µs|μs|ms|s|m|h|d|w) *`)
	var sum time.Duration
	for first := true; first || rest != ""; first = false {
		m := part.FindStringSubmatch(rest)
		if m == nil {
			return 0, fmt.Errorf("%q is not a duration; give a number and a unit (ms, s, m, h, d or w), such as 30s or 7d", text)
		}
		rest = rest[len(m[0]):]
		unit, factor := m[2], time.Duration(1)
		switch unit {
		case "d":
			unit, factor = "h", 24
		case "w":
			unit, factor = "h", 7*24
		}
		d, err := time.ParseDuration(m[1] + unit)
		if err != nil || d > (math.MaxInt64-sum)/factor {
			return 0, fmt.Errorf("%q is too long: the limit is 292 years", text)
		}
		sum += d * factor
	}
	if negative {
		sum = -sum
	}
	return sum, nil
}

// FormatDuration is the inverse of ParseDuration. It leaves out parts that are zero: 1h, not 1h0m0s.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d != 0 && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// ParseSize reads a number of bytes, at most math.MaxInt64, such as 4096, 1.5GiB or 500 MB. KiB to PiB (or Ki to Pi)
// are powers of 1024, and kB to PB are powers of 1000. Case does not matter. A single letter, as in 1G, is refused,
// because programs disagree on its meaning. A fraction of a byte is dropped.
func ParseSize(text string) (uint64, error) {
	m := regexp.MustCompile(`^\+?(\d{1,40}(?:\.\d{1,40})?) *(?:b|([kmgtp])(ib|i|b|))$`).
		FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if m == nil || (m[2] == "" && strings.Contains(m[1], ".")) {
		if n, err := ParseInt[int64](text); err == nil && n >= 0 {
			return uint64(n), nil
		}
		return 0, fmt.Errorf("%q is not a size; give a number of bytes, or a number and a unit, such as 64MiB or 1GB", text)
	}
	n, _ := new(big.Rat).SetString(m[1]) // the pattern admits only decimal numbers
	if prefix := strings.ToUpper(m[2]); prefix != "" {
		base := big.NewRat(1024, 1)
		switch m[3] {
		case "":
			return 0, fmt.Errorf("%q is ambiguous; write %s%siB (powers of 1024) or %[2]s%[3]sB (powers of 1000)", text, m[1], prefix)
		case "b":
			base = big.NewRat(1000, 1)
		}
		for range strings.Index("KMGTP", prefix) + 1 {
			n.Mul(n, base)
		}
	}
	whole := new(big.Int).Quo(n.Num(), n.Denom())
	if !whole.IsInt64() {
		return 0, fmt.Errorf("%q is too large", text)
	}
	return whole.Uint64(), nil
}

// FormatSize is the inverse of ParseSize. It uses the largest binary unit that is exact: 128MiB, but 1000.
func FormatSize(n uint64) string {
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB", "PiB"} {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, larger
	}
	return strconv.FormatUint(n, 10) + unit
}

// RoughSize formats a measured size with one decimal, such as "1.5MiB".
func RoughSize(n uint64) string {
	value, unit := float64(n), 0
	for ; value >= 1<<10; unit++ {
		value /= 1 << 10
	}
	if unit == 0 {
		return fmt.Sprintf("%dB", n)
	}
	return fmt.Sprintf("%.1f%ciB", value, " KMGTPE"[unit])
}
