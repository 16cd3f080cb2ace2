package report

import "fmt"

// Plot is a chart of measurements that the harness has taken during a run.
type Plot struct {
	Title string `json:"title"`
	Note  string `json:"note,omitempty"`
	Lines []Line `json:"lines"`
}

// Line is one measurement over time. Its points are in the order of their times, and not negative.
type Line struct {
	Name   string  `json:"name"`
	Points []Point `json:"points"`
}

// Point is a value at a time.
type Point struct {
	At    int64   `json:"at_ns"`
	Value float64 `json:"value"`
}

// plot draws a Plot. It leaves out the points outside the time axis. When the colors run out, the lines are dashed.
func (d *drawing) plot(p Plot) chart {
	c := newChart(p.Title, 150, d.a, d.bands)
	c.Note = p.Note
	most := 0.0
	for _, l := range p.Lines {
		for _, point := range l.Points {
			most = max(most, point.Value)
		}
	}
	y := c.linearScale(most)
	for i, l := range p.Lines {
		class, points, pen := fmt.Sprint("f", i%colors), "", "M"
		if i >= colors {
			class += " dashed"
		}
		for _, point := range l.Points {
			if point.At >= d.a.from && point.At <= d.a.to {
				points, pen = points+pen+coord(d.a.x(point.At))+" "+coord(y(point.Value)), "L"
			}
		}
		c.Paths, c.Legend = append(c.Paths, path{"line " + class, points}), append(c.Legend, legendItem{class, l.Name})
	}
	return c
}

// mark is the beginning of a phase in a chart. Y is the baseline of its text.
type mark struct {
	X, Text string
	Y       int
}

// marks returns the marks of the run's phases. Their texts take turns on three heights, so that they do not overlap.
func (d *drawing) marks() (out []mark) {
	for i, phase := range d.r.Phases {
		out = append(out, mark{coord(d.a.x(phase.At)), phase.Text, top + 11 + i%3*12})
	}
	return out
}
