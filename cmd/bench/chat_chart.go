package main

import (
	"bytes"
	"fmt"
	"html"
)

// The layout of the chart, in pixels.
const (
	chartWidth  = 980
	chartTop    = 84  // above the first cell
	chartLabels = 370 // left of the first panel
	panelWidth  = 300
	barWidthMax = 230
	barPitch    = 19
	cellGap     = 16
)

// chart draws the rate and p99 of each cell and system as bars, with a line from the lowest window to the highest,
// in SVG. Each cell has its own scales, from 0.
func (r *chatReport) chart() []byte {
	var body bytes.Buffer
	text := func(x, y int, attributes, s string) {
		fmt.Fprintf(&body, "<text x=\"%d\" y=\"%d\"%s>%s</text>\n", x, y, attributes, html.EscapeString(s))
	}
	const bold = ` font-weight="bold"`
	panels := []struct{ figure, title string }{
		{rate, "operations a second (more is better)"}, {p99, "p99 in milliseconds (less is better)"},
	}
	text(16, 26, bold+` font-size="16"`, "A chat workload on three copies, with synced writes")
	text(16, 46, ` fill="#59636e"`, r.subtitle())
	for i, p := range panels {
		text(chartLabels+i*panelWidth, chartTop-10, bold, p.title)
	}
	y := chartTop
	for _, c := range r.cells() {
		text(16, y+12, bold, c.title)
		systems := r.measured(c)
		for _, s := range systems {
			text(chartLabels-8, y+12, ` text-anchor="end"`, s.System)
			colour := "#a8b1bb"
			if s.System == chatSubject {
				colour = "#0969da"
			}
			for i, p := range panels {
				q, largest := spanOf(s.Cells[c.name], p.figure), 0.0
				for _, other := range systems {
					largest = max(largest, spanOf(other.Cells[c.name], p.figure).high)
				}
				x, width := chartLabels+i*panelWidth, barWidthMax*q.all/largest
				fmt.Fprintf(&body, "<rect x=\"%d\" y=\"%d\" width=\"%.1f\" height=\"15\" fill=\"%s\"/>\n", x, y, width, colour)
				low, high := x+int(barWidthMax*q.low/largest), x+int(barWidthMax*q.high/largest)
				fmt.Fprintf(&body, "<path d=\"M%d %dH%d\" stroke=\"#1f2328\"/>\n", low, y+8, high)
				text(high+6, y+12, "", threeDigits(q.all))
			}
			y += barPitch
		}
		y += cellGap
	}
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="12" fill="#1f2328">`+"\n"+
		`<rect width="100%%" height="100%%" fill="#fff"/>`+"\n%s</svg>\n", chartWidth, y, body.Bytes())
}
