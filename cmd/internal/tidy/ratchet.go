package tidy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const ratchetHeader = "# Sizes over their limit: kind, place, number. A number may only shrink.\n"

// ParseRatchet parses ratchet.tsv, the table of sizes that may exceed their limit but must not grow. The result maps
// Size.key to the size that the table allows.
func ParseRatchet(text string) (map[string]int, error) {
	rows := map[string]int{}
	for i, line := range strings.Split(text, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		cut := strings.LastIndexByte(line, '\t')
		if cut < 0 {
			return nil, fmt.Errorf("ratchet line %d: want kind, place and number", i+1)
		}
		n, err := strconv.Atoi(line[cut+1:])
		if err != nil {
			return nil, fmt.Errorf("ratchet line %d: %w", i+1, err)
		}
		rows[line[:cut]] = n
	}
	return rows, nil
}

// FormatRatchet returns the content of ratchet.tsv for the given sizes, with sorted rows. It leaves out sizes over a
// hard limit.
func FormatRatchet(sizes []Size) string {
	var rows []string
	for _, s := range sizes {
		if s.Hard == 0 || s.Actual <= s.Hard {
			rows = append(rows, fmt.Sprintf("%s\t%d\n", s.key(), s.Actual))
		}
	}
	slices.Sort(rows)
	return ratchetHeader + strings.Join(rows, "")
}
