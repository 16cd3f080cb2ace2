package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/credential"
)

// DemoStartCommand returns the command that starts a node of the demo in dir. node is 0 if it is not known.
func DemoStartCommand(dir string, node uint64) string {
	number := "NODE"
	if node != 0 {
		number = U64(node)
	}
	return fmt.Sprintf("vipkv demo start %s --data %s", number, ShellQuote(dir))
}

// Plural returns a number with a noun whose plural ends in s.
func Plural[N int | uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// TimeText formats a time given in milliseconds since 1970. It returns "-" for 0.
func TimeText(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// ShellQuote returns text as one word of a POSIX shell.
func ShellQuote(text string) string {
	if text != "" && strings.Trim(text, credential.Alphabet+"/._-:,+@") == "" {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// InputName names a file argument in a message.
func InputName(arg string) string {
	if arg == "-" {
		return "standard input"
	}
	return arg
}

func RangeCount(n uint32) string {
	if n == 1 {
		return "1 range"
	}
	return fmt.Sprintf("%d ranges", n)
}

func NodeNames(ids []uint64) (names []string) {
	for _, id := range ids {
		names = append(names, "node "+U64(id))
	}
	return names
}

// U64 formats a number in decimal.
func U64(n uint64) string { return strconv.FormatUint(n, 10) }

// NodeList names one or more nodes: "node 1" or "nodes 1, 3".
func NodeList(ids []uint64) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = U64(id)
	}
	if len(ids) == 1 {
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names, ", ")
}
