package check

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// anomaliesMax is the number of anomalies of one name that a verdict lists. Further ones are only counted.
const anomaliesMax = 5

// findings collects the results of a checker, for its Verdict.
type findings struct {
	ops       int    // number of operations judged
	workload  string // the workload of these operations; empty if they belong to several
	anomalies []Anomaly
	counts    map[string]int // anomalies by name, including those beyond anomaliesMax
	undecided []string       // reasons recorded by markUndecided
	void      []string       // reasons recorded by markVoid
}

// markUndecided records why a search could not be finished.
func (f *findings) markUndecided(format string, args ...any) {
	f.undecided = append(f.undecided, fmt.Sprintf(format, args...))
}

// markVoid records why the history has too few operations for a verdict.
func (f *findings) markVoid(format string, args ...any) {
	f.void = append(f.void, fmt.Sprintf(format, args...))
}

// countOp counts an operation as judged.
func (f *findings) countOp(o *history.Op) {
	if f.ops++; f.ops == 1 {
		f.workload = o.Workload
	} else if f.workload != o.Workload {
		f.workload = ""
	}
}

// evidence lists the operations that show an anomaly, in the order of the explanation. findings.report skips nil
// operations.
func evidence(ops ...*history.Op) []*history.Op { return ops }

// report records an anomaly. Its text begins with the formatted message, followed by a sentence for each operation.
func (f *findings) report(name string, ops []*history.Op, format string, args ...any) {
	if f.counts == nil {
		f.counts = map[string]int{}
	}
	f.counts[name]++
	if f.counts[name] > anomaliesMax {
		return
	}
	a := Anomaly{Name: name}
	sentences := []string{fmt.Sprintf(format, args...)}
	for _, o := range ops {
		if o != nil {
			a.Ops = append(a.Ops, *o)
			sentences = append(sentences, o.String())
		}
	}
	a.Text = strings.Join(sentences, ". ") + "."
	f.anomalies = append(f.anomalies, a)
}

// verdict combines the findings. Anomalies take precedence over Undecided, and Undecided over Void.
func (f *findings) verdict(checker string) Verdict {
	v := Verdict{Checker: checker, Outcome: Pass, Ops: f.ops, Workload: f.workload}
	switch {
	case len(f.anomalies) > 0:
		v.Outcome, v.Anomalies = Fail, f.anomalies
		var parts []string
		for _, name := range slices.Sorted(maps.Keys(f.counts)) {
			parts = append(parts, fmt.Sprintf("%d %s", f.counts[name], name))
		}
		v.Reason = strings.Join(parts, ", ")
	case len(f.undecided) > 0:
		v.Outcome, v.Reason = Undecided, strings.Join(f.undecided, "; ")
	case len(f.void) > 0:
		v.Outcome, v.Reason = Void, strings.Join(f.void, "; ")
	case f.ops == 0:
		v.Outcome, v.Reason = Void, "the history has no operation that this checker judges"
	}
	return v
}

// keyID identifies a key, stream, set or counter of a tenant.
type keyID struct{ tenant, key string }

func (k keyID) String() string {
	if k.tenant == "" {
		return k.key
	}
	return k.key + " of tenant " + k.tenant
}

func (k keyID) compare(other keyID) int {
	return cmp.Or(strings.Compare(k.tenant, other.tenant), strings.Compare(k.key, other.key))
}

func keyOf(o *history.Op) keyID { return keyID{o.Tenant, o.Key} }

// groupByKey returns the operations of the given kinds by key, and counts them as judged in f. A caller that does not
// want them counted passes an empty findings.
func groupByKey(ops []history.Op, f *findings, kinds ...history.Kind) map[keyID][]*history.Op {
	out := map[keyID][]*history.Op{}
	for i := range ops {
		o := &ops[i]
		if slices.Contains(kinds, o.Kind) {
			f.countOp(o)
			out[keyOf(o)] = append(out[keyOf(o)], o)
		}
	}
	return out
}

// perKey returns a checker that judges the operations of the given kinds, one key at a time.
func perKey(name string, run func(keyID, []*history.Op, *findings), kinds ...history.Kind) Checker {
	return checker{name, func(ops []history.Op, f *findings) {
		keys := groupByKey(ops, f, kinds...)
		for _, key := range sortedKeys(keys) {
			run(key, keys[key], f)
		}
	}}
}

// succeeded yields the acknowledged operations.
func succeeded(ops []history.Op) iter.Seq[*history.Op] {
	return func(yield func(*history.Op) bool) {
		for i := range ops {
			if ops[i].Type == history.OK && !yield(&ops[i]) {
				return
			}
		}
	}
}

// listAsSet returns the elements of o.List as a set.
func listAsSet(o *history.Op) map[string]bool {
	in := make(map[string]bool, len(o.List))
	for _, id := range o.List {
		in[id] = true
	}
	return in
}

// sortedKeys returns the keys of a map in order.
func sortedKeys[V any](m map[keyID]V) []keyID {
	return slices.SortedFunc(maps.Keys(m), keyID.compare)
}

// getOrCreate returns m[k], which it creates if necessary.
func getOrCreate[K comparable, V any](m map[K]*V, k K) *V {
	if m[k] == nil {
		m[k] = new(V)
	}
	return m[k]
}

// sortBy sorts a list by a key, and keeps the order of items with equal keys.
func sortBy[T any, K cmp.Ordered](list []T, key func(T) K) {
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
}

// exactlyOne reports whether match is true for exactly one item.
func exactlyOne[T any](list []T, match func(T) bool) bool {
	i := slices.IndexFunc(list, match)
	return i >= 0 && !slices.ContainsFunc(list[i+1:], match)
}

// mayHaveHappened is true unless the operation was refused.
func mayHaveHappened(o *history.Op) bool { return o.Type != history.Fail }

// endedBefore reports whether a was acknowledged before b began.
func endedBefore(a, b *history.Op) bool { return a.Type == history.OK && a.Return < b.Invoke }
