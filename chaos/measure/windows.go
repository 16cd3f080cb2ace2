package measure

import (
	"cmp"
	"iter"
	"slices"
)

// Alternate yields each side once in each round, with the round's number. Every other round has the reverse order, so a drift
// of the machine's speed affects all sides alike.
func Alternate[T any](rounds int, sides ...T) iter.Seq2[int, T] {
	return func(yield func(int, T) bool) {
		order := slices.Clone(sides)
		for round := range rounds {
			for _, side := range order {
				if !yield(round, side) {
					return
				}
			}
			slices.Reverse(order)
		}
	}
}

// Quantile returns the value that has the share q of the samples below it. There must be a sample.
func Quantile[T cmp.Ordered](samples []T, q float64) T {
	return slices.Sorted(slices.Values(samples))[min(int(q*float64(len(samples))), len(samples)-1)]
}

// Mean returns the mean of a figure. For the rates of equally long windows, that is all operations divided by all time.
func Mean[T any](windows []T, figure func(T) float64) (mean float64) {
	for _, w := range windows {
		mean += figure(w)
	}
	return mean / float64(len(windows))
}
