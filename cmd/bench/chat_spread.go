package main

import (
	"fmt"
	"slices"
)

// quartiles are the median of a figure over several windows, and the bounds of the middle half of its values.
type quartiles struct{ low, median, high float64 }

// quartilesOf returns the quartiles of a figure. There must be a window.
func quartilesOf(windows []figures, name string) quartiles {
	var all []float64
	for _, w := range windows {
		all = append(all, w[name])
	}
	slices.Sort(all)
	at := func(q float64) float64 {
		position := q * float64(len(all)-1)
		i := int(position)
		return all[i] + (position-float64(i))*(all[min(i+1, len(all)-1)]-all[i])
	}
	return quartiles{at(.25), at(.5), at(.75)}
}

// ratioOf divides a figure of ours by that of theirs in each round that both have, and returns the quartiles of the ratios.
func ratioOf(ours, theirs []figures, name string) quartiles {
	var ratios []figures
	for i := range min(len(ours), len(theirs)) {
		ratios = append(ratios, figures{name: ours[i][name] / theirs[i][name]})
	}
	return quartilesOf(ratios, name)
}

func (q quartiles) String() string {
	return fmt.Sprintf("%s (%s-%s)", readable(q.median), readable(q.low), readable(q.high))
}
