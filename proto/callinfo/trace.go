package callinfo

import "strings"

// TraceParent is a valid value of TraceHeader, or empty. The Go SDK must not depend on OpenTelemetry, and so cannot use its parser.
type TraceParent string

// ParseTraceParent returns the fields that version 00 defines, or "" if the text is not valid.
func ParseTraceParent(text string) TraceParent {
	const length = 55
	if len(text) < length || len(text) > TextBytesMax || len(text) > length && (text[:2] == "00" || text[length] != '-') {
		return ""
	}
	if text[2] != '-' || text[35] != '-' || text[52] != '-' || text[:2] == "ff" ||
		!isHex(text[:2]) || !IsTraceID(text[3:35]) || !isID(text[36:52], 16) || !isHex(text[53:length]) {
		return ""
	}
	return TraceParent(text[:length])
}

// TraceID returns the id of the trace, or "".
func (p TraceParent) TraceID() string {
	if p == "" {
		return ""
	}
	return string(p[3:35])
}

// Sampled reports whether the caller records the trace.
func (p TraceParent) Sampled() bool { return p != "" && strings.IndexByte("13579bdf", p[54]) >= 0 }

// IsTraceID reports whether a text is the id of a trace.
func IsTraceID(text string) bool { return isID(text, 32) }

func isHex(text string) bool { return strings.Trim(text, "0123456789abcdef") == "" }

func isID(text string, digits int) bool {
	return len(text) == digits && isHex(text) && strings.Trim(text, "0") != ""
}
