package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/keys"
)

// unknown stands for a figure that is not known.
const unknown = "–"

// whole formats a number without a fraction, such as "12,345".
func whole(v float64) string {
	s := strconv.FormatFloat(math.Abs(v), 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	if v <= -0.5 {
		return "-" + s
	}
	return s
}

// amount is whole, with one decimal for a small number.
func amount(v float64) string {
	switch {
	case math.IsNaN(v):
		return unknown
	case v > 0 && v < 10:
		return strings.TrimSuffix(strconv.FormatFloat(v, 'f', 1, 64), ".0")
	}
	return whole(v)
}

func percent(share float64) string { return whole(100*share) + " %" }

func size(v float64) string {
	if math.IsNaN(v) {
		return unknown
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for ; v >= 1024 && len(units) > 1; v /= 1024 {
		units = units[1:]
	}
	return amount(v) + " " + units[0]
}

func millis(ms float64) string {
	switch {
	case math.IsNaN(ms):
		return unknown
	case ms < 1:
		return whole(1000*ms) + " µs"
	case ms < 1000:
		return amount(ms) + " ms"
	}
	return amount(ms/1000) + " s"
}

// age formats a time in its largest unit.
func age(ms int64) string {
	switch s := ms / 1000; {
	case s < 120:
		return fmt.Sprintf("%d s", s)
	case s < 2*3600:
		return fmt.Sprintf("%d min", s/60)
	case s < 48*3600:
		return fmt.Sprintf("%d h", s/3600)
	default:
		return fmt.Sprintf("%d days", s/86400)
	}
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return whole(float64(n)) + " " + noun + "s"
}

func nodeList(ids []uint64) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint(id)
	}
	if len(ids) == 1 {
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names, ", ")
}

// errorText says why a call has failed.
func errorText(err error) string {
	var refusal interface{ GRPCStatus() *status.Status }
	switch {
	case unanswered(err):
		return "the cluster does not answer"
	case status.Code(err) == codes.Unimplemented:
		return "a node's binary is too old for this; see vipkv upgrade status"
	case errors.As(err, &refusal):
		return refusal.GRPCStatus().Message()
	}
	return err.Error()
}

// unanswered reports whether a call has failed for lack of nodes. A node without a quorum says that it cannot check
// credentials, with the same code as a quota.
func unanswered(err error) bool {
	code := status.Code(err)
	if err != nil && strings.Contains(err.Error(), "credentials cannot be checked now") {
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || code == codes.DeadlineExceeded || code == codes.Unavailable
}

// names are the tenants' names, by id.
type names map[uint32]string

func (n names) of(id uint32) string {
	switch name := n[id]; {
	case name != "":
		return name
	case id == 0:
		return "(system)"
	case id == uint32(keys.InternalTenant):
		return "(internal)"
	}
	return fmt.Sprint("tenant #", id)
}

// key describes a replicated key or a prefix of one, such as "acme cart/17".
func (n names) key(key []byte) string {
	parts := []string{n.of(uint32(keys.TenantOf(key)))}
	kind, name := splitKey(key)
	if kind != "key" {
		parts = append(parts, kind)
	}
	return strings.TrimSuffix(strings.Join(append(parts, name), " "), " ")
}

// inboxesKind is the kind of the keys in the index of conversations. Their users are not shown.
const inboxesKind = "inboxes"

// splitKey returns "key", "stream" or inboxesKind, and the printable name, for a replicated key or a prefix of one.
func splitKey(key []byte) (kind, name string) {
	_, space, rest, err := keys.ParseReplicated(key)
	if space == keys.SpaceInternal {
		return inboxesKind, ""
	}
	if kind = "key"; space == keys.SpaceStreams {
		kind = "stream"
		rest, _, _ = bytes.Cut(rest, []byte{0}) // binary data follows the stream's name
	}
	if err != nil {
		return kind, ""
	}
	return kind, printable(rest)
}

// nameBytesMax is how much of a key or a stream's name a page shows.
const nameBytesMax = 80

// printable shortens a tenant's key, and escapes the bytes that are no visible text.
func printable(name []byte) string {
	var b strings.Builder
	for i := 0; i < len(name); {
		if i >= nameBytesMax {
			return b.String() + "…"
		}
		r, n := utf8.DecodeRune(name[i:])
		if r != utf8.RuneError && strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			n = 1
			fmt.Fprintf(&b, `\x%02x`, name[i])
		}
		i += n
	}
	return b.String()
}
