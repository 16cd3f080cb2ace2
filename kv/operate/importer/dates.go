package importer

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

// The parts of the patterns of dates. A group has the name of its directive.
const (
	spacePattern = `[\s\x{a0}\x{202f}]`
	zonePattern  = `(?P<z>Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)`
	clockPattern = `(?:(?:,?` + spacePattern + `+|T)(?P<H>\d\d?):(?P<M>\d\d)(?::(?P<S>\d\d)(?:[.,](?P<f>\d{1,9}))?)?` +
		spacePattern + `*(?P<p>[AP]M)?` + spacePattern + `*` + zonePattern + `?)?`
)

// TimeFormat says how a file writes its times.
type TimeFormat struct {
	text    string
	pattern *regexp.Regexp
}

// ParseTimeFormat reads a format in the notation of strftime, such as "%d.%m.%Y %H:%M". It must have a whole date.
func ParseTimeFormat(format string) (*TimeFormat, error) {
	pattern, err := patternOf(format)
	if err != nil {
		return nil, err
	}
	f := &TimeFormat{format, regexp.MustCompile(`(?i)^` + pattern + `$`)}
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return f.pattern.SubexpIndex(name) >= 0 })
	}
	switch {
	case !has("Y", "y") || !has("m", "b") || !has("d"):
		return nil, fmt.Errorf("%q needs a year (%%Y), a month (%%m) and a day (%%d)", format)
	case strings.Contains(format, "%I") && !has("p"):
		return nil, fmt.Errorf("%q has an hour from 1 to 12 (%%I), and so needs %%p", format)
	}
	return f, nil
}

// patternOf translates a format to a regular expression.
func patternOf(format string) (string, error) {
	directives := map[rune]string{
		'Y': `(?P<Y>\d{4})`, 'y': `(?P<y>\d\d)`, 'm': `(?P<m>\d\d?)`, 'd': `(?P<d>\d\d?)`, 'e': `(?P<d>\d\d?)`,
		'b': `(?P<b>[a-z]{3,9})`, 'B': `(?P<b>[a-z]{3,9})`, 'a': `\pL+`, 'A': `\pL+`,
		'H': `(?P<H>\d\d?)`, 'I': `(?P<H>\d\d?)`, 'M': `(?P<M>\d\d?)`, 'S': `(?P<S>\d\d?)`, 'f': `(?P<f>\d{1,9})`,
		'p': `(?P<p>[AP]M)`, 'z': zonePattern, '%': "%",
	}
	var b strings.Builder
	escaped, seen := false, map[string]bool{}
	for _, c := range format {
		switch part := directives[c]; {
		case escaped && part == "":
			return "", fmt.Errorf("%%%c is unknown; there are %%Y %%y %%m %%b %%d %%a %%H %%I %%M %%S %%f %%p %%z", c)
		case escaped && seen[part] && c != '%':
			return "", fmt.Errorf("%%%c appears twice; the month is %%m, and the minute %%M", c)
		case escaped:
			b.WriteString(part)
			escaped, seen[part] = false, true
		case c == '%':
			escaped = true
		case c == ' ':
			b.WriteString(spacePattern + "+")
		default:
			b.WriteString(regexp.QuoteMeta(string(c)))
		}
	}
	if escaped {
		return "", errors.New("the format ends with %")
	}
	return b.String(), nil
}

// dateParts are the parts of a time, by directive.
type dateParts map[string]string

// partsOf returns nil if a text does not match.
func partsOf(pattern *regexp.Regexp, text string) dateParts {
	match := pattern.FindStringSubmatch(text)
	if match == nil {
		return nil
	}
	parts := make(dateParts, len(match))
	for i, name := range pattern.SubexpNames() {
		if name != "" && match[i] != "" {
			parts[name] = match[i]
		}
	}
	return parts
}

// number returns 0 for a part that is missing.
func (p dateParts) number(name string) int {
	n, _ := strconv.Atoi(p[name]) // the patterns admit only a few digits
	return n
}

var errNoSuchDate = errors.New("the calendar has no such day or time")

// time returns the time in its own zone, or else in the given one.
func (p dateParts) time(zone *time.Location) (time.Time, error) {
	year, month, hour := p.number("Y"), time.Month(p.number("m")), p.number("H")
	if p["y"] != "" {
		year = 1969 + (p.number("y")+31)%100 // as in POSIX
	}
	for m := time.January; m <= time.December && p["b"] != ""; m++ {
		if strings.HasPrefix(strings.ToLower(m.String()), strings.ToLower(p["b"])) {
			month = m
		}
	}
	if p["p"] != "" {
		if hour < 1 || hour > 12 {
			return time.Time{}, errNoSuchDate
		} else if hour %= 12; strings.EqualFold(p["p"], "PM") {
			hour += 12
		}
	}
	nanos, _ := strconv.Atoi((p["f"] + "000000000")[:9])
	in := func(zone *time.Location) time.Time {
		return time.Date(year, month, p.number("d"), hour, p.number("M"), p.number("S"), nanos, zone)
	}
	if t := in(time.UTC); t.Month() != month || t.Day() != p.number("d") || t.Minute() != p.number("M") || t.Second() != p.number("S") {
		return time.Time{}, errNoSuchDate
	}
	if z := p["z"]; z != "" && (z[0] == '+' || z[0] == '-') {
		offset, _ := strconv.Atoi((strings.Replace(z, ":", "", 1) + "00")[:5])
		zone = time.FixedZone(z, offset/100*3600+offset%100*60)
	} else if z != "" {
		zone = time.UTC
	}
	if zone == nil {
		return time.Time{}, input.ErrNoZone
	}
	return in(zone), nil
}

// dates reads the times of one file.
type dates struct {
	usual    []*regexp.Regexp // the forms that have one reading
	yearLast *regexp.Regexp   // the form in which the day or the month may come first
	// order is "d" or "m" once a date has shown which comes first, and orderLine is the line of that date.
	order     string
	orderLine int
}

func (d *dates) compile() {
	for _, date := range []string{"%Y/%m/%d", "%Y-%m-%d", "%Y.%m.%d", "%Y年%m月%d日", "%d %b %Y", "%d-%b-%Y", "%b %d, %Y", "%b %d %Y"} {
		pattern, _ := patternOf(date) // these formats are valid
		d.usual = append(d.usual, regexp.MustCompile(`(?i)^(?:[a-z]+day,? |[a-z]{3}, )?`+pattern+clockPattern+`$`))
	}
	d.yearLast = regexp.MustCompile(`(?i)^(?P<d>\d\d?)[./-](?P<m>\d\d?)[./-](?P<Y>\d{4})` + clockPattern + `$`)
}

// parse reads a time. format and zone may be nil. With a format, the only other forms are those of input.ParseTimeIn.
func (d *dates) parse(line int, text string, format *TimeFormat, zone *time.Location) (time.Time, error) {
	var parts dateParts
	if format != nil {
		parts = partsOf(format.pattern, text)
	}
	if parts == nil {
		t, err := input.ParseTimeIn(text, zone)
		switch {
		case err == nil || errors.Is(err, input.ErrNoZone):
			return t, err
		case format != nil:
			return t, fmt.Errorf("%q does not match --time-format '%s'", text, format.text)
		}
		if parts, err = d.recognise(line, text); err != nil {
			return t, err
		}
	}
	t, err := parts.time(zone)
	if errors.Is(err, errNoSuchDate) {
		err = fmt.Errorf("%q is not a time: %w", text, err)
	}
	return t, err
}

// recognise splits a time that needs no format. If the year comes last, the order of day and month must be evident from the
// date itself, or from an earlier one.
func (d *dates) recognise(line int, text string) (dateParts, error) {
	if d.usual == nil {
		d.compile()
	}
	p := partsOf(d.yearLast, text)
	if p == nil {
		for _, pattern := range d.usual {
			if p := partsOf(pattern, text); p != nil {
				return p, nil
			}
		}
		return nil, fmt.Errorf("%q is not a time; write it as 2026-12-27T09:29:34Z or in seconds since 1970, or give --time-format", text)
	}
	shown := ""
	if first, second := p.number("d"), p.number("m"); first > 12 && second <= 12 {
		shown = "d"
	} else if second > 12 && first <= 12 {
		shown = "m"
	} else if first > 12 || first == second {
		return p, nil
	}
	switch {
	case shown == "" && d.order == "":
		return nil, fmt.Errorf("%q is ambiguous: the day or the month may come first; give --time-format '%s' or '%s'",
			text, p.format(text, "%d", "%m"), p.format(text, "%m", "%d"))
	case d.order == "":
		d.order, d.orderLine = shown, line
	case shown != "" && shown != d.order:
		return nil, fmt.Errorf("%q has day and month in another order than line %d", text, d.orderLine)
	}
	if d.order == "m" {
		p["d"], p["m"] = p["m"], p["d"]
	}
	return p, nil
}

// format returns a format that reads a text with the year last, from which p comes. first and second are directives.
func (p dateParts) format(text, first, second string) string {
	hour := "%H"
	if p["p"] != "" {
		hour = "%I"
	}
	var b strings.Builder
	for _, part := range [][2]string{{"d", first}, {"m", second}, {"Y", "%Y"}, {"H", hour}, {"M", "%M"}, {"S", "%S"}, {"f", "%f"},
		{"p", "%p"}, {"z", "%z"}} {
		if before, after, _ := strings.Cut(text, p[part[0]]); p[part[0]] != "" {
			b.WriteString(before + part[1])
			text = after
		}
	}
	return b.String() + text
}
