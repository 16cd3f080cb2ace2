package report

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/history"
)

func TestPlotsAndPhases(t *testing.T) {
	r := &Run{
		Ops:    []history.Op{{Type: history.OK, Invoke: 0, Return: 1e9}},
		Phases: []Event{{At: 5e8, Text: "<noon>"}},
		Plots: []Plot{{Title: "Ranges", Lines: []Line{
			{Name: "<all>", Points: []Point{{0, 0}, {1e9, 8}, {5e9, 4}}}}}},
	}
	var page strings.Builder
	if err := HTML(&page, r); err != nil {
		t.Fatal(err)
	}
	// The line goes from the lower left corner to the upper right, and the last point is beyond the axis.
	for _, want := range []string{`class="line f0" d="M136 158L1146 8"`, `class="phase" x1="641"`, "&lt;noon&gt;", "&lt;all&gt;"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("%q is missing", want)
		}
	}
}
