//go:build linux

package overload_test

import (
	"fmt"
	"strings"
)

// line is the first row of one kind of client.
type line struct {
	name string
	figures
}

// chart draws served against offered load, both as multiples of the capacity.
func chart(lines []line) string {
	const left, bottom, unitX, unitY = 70, 340, 220, 140 // pixels; a unit is one capacity
	x := func(offered float64) float64 { return left + unitX*offered }
	y := func(served float64) float64 { return bottom - unitY*served }
	var svg strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&svg, format+"\n", args...) }
	add(`<svg xmlns="http://www.w3.org/2000/svg" width="640" height="390" viewBox="0 0 640 390" font-family="sans-serif" font-size="12" fill="#1f2328">`)
	add(`<rect width="100%%" height="100%%" fill="#fff"/>`)
	add(`<text x="16" y="26" font-weight="bold" font-size="16">Appends of 50 tenants, with a deadline of 1 s</text>`)
	for _, step := range []float64{0, 0.5, 1, 1.5, 2} {
		add(`<text x="%.0f" y="%d" text-anchor="middle">%g</text>`, x(step), bottom+18, step)
	}
	for _, step := range []float64{0, 0.5, 1, 1.5, 2} {
		add(`<path d="M%d %.0fH%.0f" stroke="#e6e9ec"/><text x="%d" y="%.0f" text-anchor="end">%g</text>`, left, y(step), x(2.5), left-8, y(step)+4, step)
	}
	add(`<text x="%.0f" y="%d" text-anchor="middle">offered, as a multiple of the capacity</text>`, x(1.25), bottom+40)
	add(`<text transform="translate(22 %.0f) rotate(-90)" text-anchor="middle">served in time</text>`, y(1))
	legend := func(place int, name, style string) { // at the top left, where more would be served than offered
		add(`<path d="M%.0f %.0fh28" %s/><text x="%.0f" y="%.0f">%s</text>`, x(0.05), y(1.9)+16*float64(place), style, x(0.05)+36, y(1.9)+16*float64(place)+4, name)
	}
	const ideal = `stroke="#59636e" stroke-dasharray="4 4" fill="none"`
	add(`<path d="M%d %dL%.0f %.0fH%.0f" %s/>`, left, bottom, x(1), y(1), x(2.5), ideal)
	legend(0, "capacity", ideal)
	for i, l := range lines {
		colour, path := []string{"#0969da", "#bf8700", "#8250df"}[i], fmt.Sprintf("M%d %d", left, bottom)
		for _, load := range []string{"0.5", "1.3", "2"} {
			path += fmt.Sprintf("L%.0f %.0f", x(l.offered[load]), y(l.served[load]))
			add(`<circle cx="%.0f" cy="%.0f" r="4" fill="%s"/>`, x(l.offered[load]), y(l.served[load]), colour)
		}
		style := fmt.Sprintf(`stroke="%s" stroke-width="2" fill="none"`, colour)
		add(`<path d="%s" %s/>`, path, style)
		legend(i+1, l.name, style)
	}
	add(`</svg>`)
	return svg.String()
}
