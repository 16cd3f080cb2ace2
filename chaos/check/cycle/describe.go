package cycle

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
)

// printedMax is the maximum number of list elements, and of transaction steps, that a description shows.
const printedMax = 8

// quote quotes a value if it has unusual characters.
func quote(s string) string {
	odd := func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }
	if s == "" || strings.ContainsFunc(s, odd) {
		return strconv.Quote(s)
	}
	return s
}

// formatList formats a list. It shows only the last printedMax elements.
func formatList(list []string) string {
	var words []string
	if n := len(list) - printedMax; n > 0 {
		words, list = []string{fmt.Sprintf("(%d more)", n)}, list[n:]
	}
	for _, v := range list {
		words = append(words, quote(v))
	}
	return "[" + strings.Join(words, " ") + "]"
}

func (l *list) String() string {
	if l.tenant == "" {
		return quote(l.key)
	}
	return quote(l.key) + " of tenant " + quote(l.tenant)
}

func formatTime(ns int64) string { return time.Duration(ns).Round(time.Microsecond).String() }

// describe returns one line about the transaction t, with its steps on the given keys. The line calls it T<number>.
func (h *transactions) describe(number int, t int32, keys map[keyID]bool) string {
	x := &h.txns[t]
	var steps []string
	omitted := 0
	for _, m := range x.op.Txn {
		switch {
		case !keys[keyID{x.op.Tenant, m.Key}] || len(steps) == printedMax:
			omitted++
		case m.Part == history.PartAppend:
			steps = append(steps, "append "+quote(m.Value)+" to "+quote(m.Key))
		case x.ok():
			steps = append(steps, "read "+formatList(m.List)+" of "+quote(m.Key))
		default:
			steps = append(steps, "read "+quote(m.Key))
		}
	}
	if omitted > 0 {
		steps = append(steps, fmt.Sprintf("and %d more", omitted))
	}
	outcome := ""
	switch x.op.Type {
	case history.Info:
		outcome = ", outcome unknown to the client"
	case history.Fail:
		outcome = ", failed"
	}
	return fmt.Sprintf("T%d was run by client %d, from %s to %s%s: %s.\n", number, x.op.Client,
		formatTime(x.op.Invoke), formatTime(x.op.Return), outcome, strings.Join(steps, ", "))
}

// introduce describes transactions by their steps on the given keys, as T1, T2 and so on.
func (h *transactions) introduce(txns []int32, keys map[keyID]bool) (text string) {
	for i, t := range txns {
		text += h.describe(i+1, t, keys)
	}
	return text
}

// reason describes why an edge exists. number gives the n in the name Tn of each transaction.
func (h *transactions) reason(e hop, number map[int32]int) string {
	from, to := number[e.from], number[e.to]
	switch e.kind {
	case process:
		return fmt.Sprintf("T%d had ended before the same client began T%d", from, to)
	case realtime:
		wait := time.Duration(h.txns[e.to].op.Invoke - h.txns[e.from].op.Return)
		return fmt.Sprintf("T%d had ended %s before T%d began", from, wait, to)
	}
	l := h.lists[e.key]
	shown := int(e.at) < len(l.order)
	value := quote(l.firstUnshown(e.to))
	if shown {
		value = quote(l.order[e.at])
	}
	switch {
	case e.kind == wr:
		return fmt.Sprintf("T%d read %s of %s, where T%d had appended %s",
			to, formatList(l.externalRead(e.to)), l, from, value)
	case e.kind == rw && shown:
		return fmt.Sprintf("T%d read %s of %s, before T%d appended %s",
			from, formatList(l.externalRead(e.from)), l, to, value)
	case e.kind == rw:
		return fmt.Sprintf("T%d read %s of %s, without the %s that T%d appended",
			from, formatList(l.externalRead(e.from)), l, value, to)
	case shown:
		return fmt.Sprintf("T%d appended %s to %s and T%d appended %s after it",
			from, quote(l.lastBefore(e.from, e.at)), l, to, value)
	}
	return fmt.Sprintf("T%d appended %s to %s, and the longest read has it but lacks T%d's append %s",
		from, quote(l.lastBefore(e.from, e.at)), l, to, value)
}

// externalRead returns the result of t's first read of l, without t's own appends. That read must exist.
func (l *list) externalRead(t int32) []string {
	r := &l.reads[slices.IndexFunc(l.reads, func(r read) bool { return r.txn == t })]
	return r.result[:r.externalLen()]
}

// lastBefore returns the last value that transaction t appended among l.order[:pos].
func (l *list) lastBefore(t, pos int32) string {
	value := ""
	for _, e := range l.appendsOf(t) {
		if e.at >= 0 && e.at < pos {
			value = e.value
		}
	}
	return value
}

// firstUnshown returns the first value that transaction t appended and that is not in l.order, or "".
func (l *list) firstUnshown(t int32) string {
	for _, e := range l.appendsOf(t) {
		if e.at < 0 {
			return e.value
		}
	}
	return ""
}
