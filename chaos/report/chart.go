package report

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// The width and the margins of drawings, in the units of their SVG view boxes. All drawings share the time axis.
const (
	width     = 1160
	left      = 136 // margin left of the plot, for row names and numbers
	right     = 14
	top       = 8
	bottom    = 22 // for the numbers of the time axis
	plotWidth = width - left - right
)

// chart is one drawing. It has lines or dots, and behind them a colored band for each fault.
type chart struct {
	Title  string
	Note   string
	Height int // of the whole drawing
	Plot   frame
	Bands  []band
	Marks  []mark
	X, Y   []tick // the ticks of the two axes
	Paths  []path
	Legend []legendItem
}

// frame is the rectangle of a chart's plot area.
type frame struct{ Left, Top, Height, Right, Bottom int }

func newChart(title string, height int, a axis, bands []band) chart {
	plot := frame{left, top, height, left + plotWidth, top + height}
	return chart{Title: title, Height: top + height + bottom, Plot: plot, X: a.ticks(), Bands: bands}
}

// tick is a labelled position on an axis. At is its coordinate.
type tick struct {
	At   string
	Text string
}

// path is an SVG path of one CSS class. D is its path data, which never contains text from the run.
type path struct{ Class, D string }

// legendItem is a legend entry for one class of paths.
type legendItem struct{ Class, Text string }

// band is a rectangle that shows the duration of one fault.
type band struct {
	X, Width  string
	Y         int    // top of the band's lane in the drawing of faults
	Color     int    // index of a fault color in page.css
	Effective bool   // the fault had a visible effect
	Open      bool   // the fault was never undone
	Label     string // empty if there is no room for it
	LabelX    string
	LabelY    int
	Beside    bool   // the label is to the right of the band
	Faint     bool   // there are many bands, or the fault had no effect
	Text      string // the tooltip
}

// coord formats a coordinate with one decimal.
func coord(f float64) string { return strconv.FormatFloat(math.Round(f*10)/10, 'f', -1, 64) }

// axis is the time axis of a run. Its ends are times of the history, in nanoseconds.
type axis struct{ from, to int64 }

// x returns the horizontal coordinate of a time.
func (a axis) x(at int64) float64 {
	return left + plotWidth*float64(at-a.from)/float64(a.to-a.from)
}

// zero returns the time that the axis labels as 0. Usually the history's clock counts from the start of the run, so its
// first time is below one hour. Then zero returns 0, and the labels agree with the times in anomalies and files. For
// any other clock, zero returns the earliest time of the run.
func (a axis) zero() int64 {
	if a.from >= 0 && a.from < int64(time.Hour) {
		return 0
	}
	return a.from
}

// clock formats a time relative to a.zero().
func (a axis) clock(at int64) string { return fmtNs(at - a.zero()) }

// ticks returns up to about ten ticks, at round times.
func (a axis) ticks() []tick {
	step := roundTime(max(1, float64(a.to-a.from)/10))
	var out []tick
	for t := math.Ceil(float64(a.from-a.zero())/step) * step; t <= float64(a.to-a.zero()); t += step {
		out = append(out, tick{coord(a.x(int64(t) + a.zero())), fmtNs(int64(t))})
	}
	return out
}

// roundTime rounds ns nanoseconds up to a duration that reads well on an axis, such as 200 ms or 15 min.
func roundTime(ns float64) float64 {
	if ns >= 10*float64(time.Second) {
		hour := 3600.0
		for _, s := range []float64{10, 15, 30, 60, 120, 300, 600, 900, 1800, hour, 2 * hour, 3 * hour,
			6 * hour, 12 * hour} {
			if s*1e9 >= ns {
				return s * 1e9
			}
		}
		return math.Ceil(ns/86400e9) * 86400e9 // whole days
	}
	return roundUp(ns)
}

// roundUp rounds f up to the next number of the form 1, 2 or 5 times a power of ten.
func roundUp(f float64) float64 {
	if f <= 0 {
		return 1
	}
	power := math.Pow(10, math.Floor(math.Log10(f)))
	for _, m := range []float64{1, 2, 5} {
		if m*power >= f*(1-1e-9) {
			return m * power
		}
	}
	return 10 * power
}

// fmtNs formats nanoseconds with up to three significant digits and a unit, or from two minutes on as [h:]mm:ss.
func fmtNs(ns int64) string {
	sign := ""
	if ns < 0 {
		sign, ns = "-", -ns
	}
	f := float64(ns)
	switch {
	case ns == 0:
		return "0"
	case f < 1e3:
		return sign + digits(f) + " ns"
	case f < 1e6:
		return sign + digits(f/1e3) + " µs"
	case f < 1e9:
		return sign + digits(f/1e6) + " ms"
	case f < 120e9:
		return sign + digits(f/1e9) + " s"
	}
	s := int64(math.Round(f / 1e9))
	if s >= 3600 {
		return fmt.Sprintf("%s%d:%02d:%02d", sign, s/3600, s/60%60, s%60)
	}
	return fmt.Sprintf("%s%d:%02d", sign, s/60, s%60)
}

// digits formats a number from 1 to 1,000 with up to three significant digits.
func digits(f float64) string {
	if f >= 999.5 {
		return "1000"
	}
	return strconv.FormatFloat(f, 'g', 3, 64)
}

// logScale gives c a logarithmic vertical axis that covers [least, most] nanoseconds. It returns the function
// that converts a duration to its coordinate.
func (c *chart) logScale(least, most int64) (y func(ns int64) float64) {
	exponent := func(ns int64) float64 { return math.Log10(float64(max(ns, 1000))) }
	low := math.Floor(exponent(least))
	high := max(low+1, math.Ceil(exponent(most)))
	y = func(ns int64) float64 { return c.y((exponent(ns) - low) / (high - low)) }
	for e := low; e <= high; e++ {
		ns := int64(math.Round(math.Pow(10, e)))
		c.Y = append(c.Y, tick{coord(y(ns)), fmtNs(ns)})
	}
	return y
}

// linearScale is like logScale, for a linear axis that covers [0, most].
func (c *chart) linearScale(most float64) (y func(float64) float64) {
	step := roundUp(max(most, 1) / 4)
	most = math.Ceil(max(most, 1)/step) * step
	y = func(v float64) float64 { return c.y(v / most) }
	for v := 0.0; v <= most*(1+1e-9); v += step {
		c.Y = append(c.Y, tick{coord(y(v)), strconv.FormatFloat(v, 'f', -1, 64)})
	}
	return y
}

// y returns the coordinate at a fraction of the plot's height.
func (c *chart) y(fraction float64) float64 {
	return float64(c.Plot.Bottom) - float64(c.Plot.Height)*min(1, max(0, fraction))
}
