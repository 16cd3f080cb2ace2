package cli

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

func CheckUsers(users ...string) error {
	const bytesMax = 128
	for _, user := range users {
		if user == "" || len(user) > bytesMax || !utf8.ValidString(user) {
			return Usagef("", "a user's id must be UTF-8 text of 1 to %d bytes, not %.140q", bytesMax, user)
		}
	}
	return nil
}

// KeyError adds the key to the message of an error.
func KeyError(key []byte, err error) error {
	return fmt.Errorf("key %s: %w", Quote(key), err)
}

func NodeArgument(arg string) (uint64, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return 0, Usagef("vipkv node list shows the ids", "%q is not a node id", arg)
	}
	return id, nil
}

// ParseLabels reads the values of a flag that may be repeated, each of the form KEY=VALUE,KEY=VALUE.
func ParseLabels(flag string, values []string) (map[string]string, error) {
	labels := map[string]string{}
	for _, list := range values {
		for pair := range strings.SplitSeq(list, ",") {
			key, value, _ := strings.Cut(pair, "=")
			if key == "" || value == "" || key != strings.TrimSpace(key) || value != strings.TrimSpace(value) {
				return nil, Usagef("write labels as in pool=vip,zone=a", "--%s: %q is not KEY=VALUE", flag, pair)
			}
			if old, ok := labels[key]; ok && old != value {
				return nil, Usagef("a node has one value for each key", "--%s: %q has two values", flag, key)
			}
			labels[key] = value
		}
	}
	return labels, nil
}
