// Package label has the rules for the labels of records, and the label that makes a record a reply in a thread. It is PURE.
package label

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of a record's labels.
const (
	MaxCount = 4
	MaxBytes = 64 // of each
)

const threadPrefix = "thread:"

// Thread returns the label of the replies to a record.
func Thread(root uint64) string { return threadPrefix + strconv.FormatUint(root, 10) }

// Root is the inverse of Thread. It returns 0 for any other label.
func Root(label string) uint64 {
	digits, ok := strings.CutPrefix(label, threadPrefix)
	if !ok || strings.HasPrefix(digits, "0") {
		return 0
	}
	root, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || root > math.MaxInt64 {
		return 0
	}
	return root
}

// RootOf returns the number of the record to which a record with these labels replies, or 0 if it is no reply.
func RootOf(labels []string) uint64 {
	for _, l := range labels {
		if root := Root(l); root != 0 {
			return root
		}
	}
	return 0
}

// AfterRedaction returns the labels that a redacted record keeps: only that of its thread.
func AfterRedaction(labels []string) []string {
	if root := RootOf(labels); root != 0 {
		return []string{Thread(root)}
	}
	return nil
}

// Set returns labels for Record.labels, which is nil if there are none.
func Set(labels []string) *vipkvpb.LabelSet {
	if len(labels) == 0 {
		return nil
	}
	return &vipkvpb.LabelSet{Items: labels}
}

// Check returns an error about the named field unless a record may have these labels. The error repeats no label.
func Check(field string, labels ...string) error {
	if len(labels) > MaxCount {
		return rpcerr.TooLarge("number of "+field, len(labels), MaxCount)
	}
	for i, l := range labels {
		switch {
		case len(l) > MaxBytes:
			return rpcerr.TooLarge(field, len(l), MaxBytes)
		case l == "" || !utf8.ValidString(l):
			return rpcerr.Invalid(field, fmt.Sprintf("a label must be 1 to %d bytes of UTF-8", MaxBytes))
		case slices.Contains(labels[:i], l):
			return rpcerr.Invalid(field, "must not repeat a label")
		case !strings.HasPrefix(l, threadPrefix):
		case Root(l) == 0:
			return rpcerr.Invalid(field, `"thread:" must be followed by the number of a record, without leading zeros`)
		case RootOf(labels[:i]) != 0:
			return rpcerr.Invalid(field, "a record can belong to only one thread")
		}
	}
	return nil
}
