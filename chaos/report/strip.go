package report

import (
	"fmt"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/vipkv/vipkv/chaos/history"
)

// strip is the drawing of availability. It has a row for each group (see Run.Group) and a cell for each window of time.
type strip struct {
	chart
	Rows []row
}

// row is the row of one group.
type row struct {
	Name, Full string // the shortened name, and the tooltip
	Y          int
	TextY      int
	Paths      []path
}

// levels returns the legend of the cells, the best level first. A cell's level depends on the share of its operations
// that were acknowledged. A cell without operations is not drawn.
func levels() []legendItem {
	return []legendItem{
		{"a0", "all"}, {"a1", "95 % and more"}, {"a2", "80 %"}, {"a3", "50 %"}, {"a4", "some"},
		{"a5", "none"},
	}
}

// level returns the index in levels() for a share of acknowledged operations, or -1 if the share is negative.
func level(share float64) int {
	least := []float64{1, .95, .8, .5, math.SmallestNonzeroFloat64, 0}
	return slices.IndexFunc(least, func(l float64) bool { return share >= l })
}

func (d *drawing) strip() strip {
	groups := d.s.groups[:min(rowsMax, len(d.s.groups))]
	length := float64(d.a.to - d.a.from)
	size := max(int64(roundTime(length/500)), int64(100*time.Millisecond))
	s := strip{chart: newChart("Availability", max(1, len(groups))*rowHeight, d.a, nil)}
	s.Legend = levels()
	s.Note = fmt.Sprintf("Each cell covers %s and shows the share of its operations that succeeded. "+
		"A cell also shows \"none\" if operations were in progress but none ended.", fmtNs(size))
	if len(groups) < len(d.s.groups) {
		s.Note += fmt.Sprintf(" Shown are the %d groups with the longest gaps, of %d.",
			len(groups), len(d.s.groups))
	}
	for i := range groups {
		g := &groups[i]
		y := top + i*rowHeight
		full := fmt.Sprintf("%s: %d operations, longest gap %s at %s", g.Name, g.All(), fmtNs(g.Gap),
			d.a.clock(g.GapAt))
		r := row{shorten(g.Name), full, y, y + rowHeight - 4, d.cells(g, size, y)}
		s.Rows = append(s.Rows, r)
	}
	return s
}

// cells draws the cells of one row. Adjacent cells of one level become one rectangle.
func (d *drawing) cells(g *groupStats, size int64, y int) []path {
	n := int((d.a.to-d.a.from)/size) + 1
	share := shares(g.ops, d.a.from, size, n)
	at := func(i int) float64 { return d.a.x(min(d.a.to, d.a.from+int64(i)*size)) }
	var out []path
	for i, j := 0, 0; i < n; i = j {
		l := level(share[i])
		for j < n && level(share[j]) == l {
			j++
		}
		if w := coord(max(at(j)-at(i), .8)); l >= 0 {
			rectangle := fmt.Sprintf("M%s %dh%sv%dh-%sz", coord(at(i)), y+1, w, rowHeight-2, w)
			out = append(out, path{levels()[l].Class, rectangle})
		}
	}
	return out
}

// shares divides the time after from into n windows of size nanoseconds. For each window, it returns the share of
// acknowledged operations among those that ended in it. If no operation ended in a window, the share is 0 if an
// operation was in progress throughout the window, and -1 otherwise.
func shares(ops []*history.Op, from, size int64, n int) []float64 {
	ended := make([]history.Counts, n)
	// The sum of waits[:i+1] is the number of operations in progress throughout window i.
	waits := make([]int, n+1)
	for _, op := range ops {
		i, j := (op.Invoke-from)/size, (op.Return-from)/size
		ended[j].Add(op)
		if i+1 < j {
			waits[i+1]++
			waits[j]--
		}
	}
	out := make([]float64, n)
	waiting := 0
	for i := range out {
		waiting += waits[i]
		switch all := ended[i].All(); {
		case all > 0:
			out[i] = float64(ended[i].OK) / float64(all)
		case waiting > 0:
			out[i] = 0
		default:
			out[i] = -1
		}
	}
	return out
}

// shorten cuts out the middle of a long name, so that the name fits in the margin left of the plot.
func shorten(name string) string {
	if utf8.RuneCountInString(name) <= nameMax {
		return name
	}
	r := []rune(name)
	return string(r[:7]) + "…" + string(r[len(r)-nameMax+8:])
}
