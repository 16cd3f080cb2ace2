package input

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Secret returns the credential or join token in the content of a file. The file may hold other text too, such as all
// that `vipkv tenant create` printed, but not two different secrets. If nothing in it looks like one, the result is
// its text without surrounding space. No error contains a secret.
func Secret(content []byte) (string, error) {
	b, err := Text(content)
	if err != nil {
		return "", err
	}
	found := regexp.MustCompile(`vipkv(join)?1_\w+`).FindAllString(string(b), -1)
	slices.Sort(found)
	switch found = slices.Compact(found); len(found) {
	case 0:
		return strings.TrimSpace(string(b)), nil
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("it has %d credentials or tokens; put the one to use into a file of its own", len(found))
}

// List trims the items of a list that was split at commas, and drops the empty ones.
func List(items []string) (out []string) {
	for _, item := range items {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return out
}

// Closest returns the name that a mistyped word most likely stands for, or "" if none is within two edits of it.
func Closest(word string, names []string) (closest string) {
	word, best := strings.ToLower(word), 3
	for _, name := range names {
		if len(word) >= len(name)+best {
			continue
		}
		if d := distance(word, name); d < best && d <= len(name)/2 {
			closest, best = name, d
		}
	}
	return closest
}

// distance returns the number of edits that turn a into b. An edit inserts, deletes or replaces a byte, or swaps two
// adjacent ones.
func distance(a, b string) int {
	d := make([][]int, len(a)+1) // d[i][j] is the distance of a[:i] and b[:j]
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			default:
				d[i][j] = 1 + min(d[i-1][j-1], d[i-1][j], d[i][j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					d[i][j] = min(d[i][j], 1+d[i-2][j-2])
				}
			}
		}
	}
	return d[len(a)][len(b)]
}
