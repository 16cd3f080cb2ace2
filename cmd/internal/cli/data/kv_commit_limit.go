package data

import (
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

// The limits of a Commit: its mutations and conditions, and with its appends and their records.
const (
	commitListMax  = 100_000
	commitItemsMax = commitListMax + 128 + 10_000
)

// checkCommitSize fails if the lists of a JSON document have more items than a Commit may have. It must precede the decoding,
// which takes a hundred times the size of a short item. It leaves all errors of syntax to that.
func checkCommitSize(b []byte) error {
	const depthMax = 10_000 // as in package json
	var open []int          // for each open list, its items so far; -1 for an object
	total, list, quote := 0, "item", -1
	for i := 0; i < len(b) && len(open) <= depthMax; i++ {
		switch c, top := b[i], len(open)-1; {
		case quote >= 0 && c == '\\':
			i++
		case quote >= 0 && c == '"':
			if name := b[quote+1 : i]; top == 0 && len(name) < 20 {
				list = strings.TrimSuffix(string(name), "s")
			}
			quote = -1
		case quote >= 0:
		case c == '"':
			quote = i
		case c == '{':
			open = append(open, -1)
		case c == '[':
			open = append(open, 1)
		case (c == '}' || c == ']') && top >= 0:
			open = open[:top]
		case c == ',' && top >= 0 && open[top] > 0:
			if open[top], total = open[top]+1, total+1; open[top] > commitListMax || total > commitItemsMax {
				return fmt.Errorf("line %d: %s %d is too many: a commit may have %d mutations and conditions, 128 appends and 10000 records",
					input.LineAt(b, i), list, open[min(1, top)], commitListMax)
			}
		}
	}
	return nil
}
