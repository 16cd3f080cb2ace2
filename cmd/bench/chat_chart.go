package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

// The layout of the chart, in pixels.
const (
	chartWidth, chartHeight = 860, 480
	plotLeft, plotRight     = 70, 650
	plotTop, plotBottom     = 70, 425
)

// chart is an SVG image with a linear axis of rates, and a logarithmic one of latencies.
type chart struct {
	bytes.Buffer
	rateMax, p99Min, p99Max float64
	taken                   [][2]float64 // the centres of the points and their labels
}

func (c *chart) x(rate float64) float64 { return plotLeft + (plotRight-plotLeft)*rate/c.rateMax }

func (c *chart) y(p99 float64) float64 {
	return plotBottom - (plotBottom-plotTop)*math.Log(p99/c.p99Min)/math.Log(c.p99Max/c.p99Min)
}

func (c *chart) text(x, y float64, attributes, s string) {
	fmt.Fprintf(c, "<text x=\"%.0f\" y=\"%.0f\" %s>%s</text>\n", x, y, attributes, html.EscapeString(s))
}

// roundUp returns the smallest of 1, 2 and 5 times a power of ten that is at least n.
func roundUp(n float64) float64 {
	power := math.Pow10(int(math.Floor(math.Log10(n))))
	for _, factor := range []float64{1, 2, 5} {
		if factor*power >= n {
			return factor * power
		}
	}
	return 10 * power
}

// axes widens the scales to round numbers, and draws them.
func (c *chart) axes() {
	const grid, centred = "<path d=\"M%.0f %.0f%s%d\" stroke=\"#e1e6eb\"/>\n", `text-anchor="middle"`
	step := roundUp(max(1, c.rateMax/8))
	c.rateMax, c.p99Min, c.p99Max = step*math.Ceil(1.03*c.rateMax/step), roundUp(c.p99Min/3), roundUp(1.1*c.p99Max)
	for rate := 0.0; rate <= c.rateMax; rate += step {
		fmt.Fprintf(c, grid, c.x(rate), c.y(c.p99Max), "V", plotBottom)
		c.text(c.x(rate), plotBottom+18, centred, withCommas(fmt.Sprintf("%.0f", rate)))
	}
	for ms := c.p99Min; ms <= c.p99Max; ms = roundUp(1.5 * ms) {
		fmt.Fprintf(c, grid, c.x(0), c.y(ms), "H", plotRight)
		c.text(plotLeft-8, c.y(ms)+4, `text-anchor="end"`, withCommas(fmt.Sprintf("%.6g", ms)))
	}
	c.text((plotLeft+plotRight)/2, plotBottom+42, centred, "operations a second (more is better)")
	c.text(-(plotTop+plotBottom)/2, 22, centred+` transform="rotate(-90)"`, "p99 in ms (less is better)")
}

// label writes a text on that side of a point which has the most room.
func (c *chart) label(x, y float64, colour, s string) {
	var best [2]float64
	most, dx := -1.0, 7+3.5*float64(len(s))
	for _, at := range [][2]float64{{x + dx, y + 7}, {x - dx, y - 7}, {x + dx, y - 7}, {x - dx, y + 7}} {
		room := 16.0 // is enough
		for _, other := range c.taken {
			if other != [2]float64{x, y} {
				room = min(room, math.Hypot((at[0]-other[0])/2, at[1]-other[1]))
			}
		}
		if room > most {
			best, most = at, room
		}
	}
	c.taken = append(c.taken, best)
	c.text(best[0], best[1]+4, `text-anchor="middle" font-size="11" fill="`+colour+`"`, s)
}

// chart draws each system's curve of rate against p99. The report must have a point of it.
func (r *chatReport) chart() []byte {
	type point struct {
		rate, p99 float64
		callers   int
	}
	c, curves := &chart{p99Min: math.Inf(1)}, make([][]point, len(r.Systems))
	for i, s := range r.Systems {
		for _, cell := range r.curve() {
			if windows := s.Cells[cell.name]; windows != nil {
				p := point{overall(windows, rate), overall(windows, p99), cell.callers}
				curves[i] = append(curves[i], p)
				c.rateMax, c.p99Min, c.p99Max = max(c.rateMax, p.rate), min(c.p99Min, p.p99), max(c.p99Max, p.p99)
			}
		}
	}
	c.text(16, 26, `font-weight="bold" font-size="16"`, "A chat workload on three copies, with synced writes")
	c.text(16, 46, `fill="#59636e"`, r.subtitle()+". Each point shows its number of callers.")
	c.axes()
	colour := func(i int) string {
		if r.Systems[i].System == chatSubject {
			return "#0969da"
		}
		others := []string{"#bc4c00", "#1a7f37", "#59636e", "#8250df", "#bf3989", "#9a6700"}
		return others[i%len(others)]
	}
	for i, curve := range curves {
		line := ""
		for _, p := range curve {
			x, y := c.x(p.rate), c.y(p.p99)
			line, c.taken = line+fmt.Sprintf(" %.1f,%.1f", x, y), append(c.taken, [2]float64{x, y})
			fmt.Fprintf(c, "<circle cx=\"%.1f\" cy=\"%.1f\" r=\"3.5\" fill=%q/>\n", x, y, colour(i))
		}
		fmt.Fprintf(c, "<polyline points=%q fill=\"none\" stroke=%q stroke-width=\"2\"/>\n", line, colour(i))
		c.text(plotRight+24, float64(plotTop+12+22*i), `font-weight="bold" fill="`+colour(i)+`"`, "● "+r.Systems[i].System)
	}
	for i, curve := range curves {
		for _, p := range curve {
			c.label(c.x(p.rate), c.y(p.p99), colour(i), withCommas(fmt.Sprint(p.callers)))
		}
	}
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="12" fill="#1f2328">`+"\n"+
		`<rect width="100%%" height="100%%" fill="#fff"/>`+"\n%s</svg>\n", chartWidth, chartHeight, c.Bytes())
}
