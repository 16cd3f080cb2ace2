// Package callinfo defines the id of a call, and what a client tells a node about each attempt.
//
// Most calls succeed at once, so a first attempt that has not waited carries nothing. If it fails, the node chooses the id,
// and returns it with the error. The client repeats it in all further attempts. If no answer arrives, both sides take the id
// of a write from its request id, and so still agree.
package callinfo

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// Header holds the text of an Attempt, in gRPC and HTTP.
	Header = "vipkv-call"
	// TraceHeader is that of W3C Trace Context.
	TraceHeader = "traceparent"
	// TextBytesMax bounds the value of either header.
	TextBytesMax = 128
	// WaitMin is the shortest wait that a first attempt reports.
	WaitMin = 5 * time.Millisecond

	elapsedMax = time.Hour
	retriesMax = 1 << 16
)

// ID identifies a call with all its attempts. 0 means none.
type ID uint64

// NewID returns the last 8 bytes of a request id, or a random id if there is none.
func NewID(request *vipkvpb.RequestId) ID {
	var id uint64
	if b := request.GetId(); len(b) == 16 {
		id = binary.BigEndian.Uint64(b[8:])
	}
	for id == 0 {
		id = rand.Uint64()
	}
	return ID(id)
}

// ParseID is the inverse of ID.String. It returns 0 for any other text.
func ParseID(text string) ID {
	if !isID(text, 16) {
		return 0
	}
	id, _ := strconv.ParseUint(text, 16, 64) // checked above
	return ID(id)
}

// String returns 16 hexadecimal digits.
func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// Attach adds an id to the details of an error's gRPC status.
func Attach(err error, id ID) error {
	s, failed := status.Convert(err).WithDetails(&vipkvpb.CallId{Id: id.String()})
	if failed != nil {
		return err
	}
	return s.Err()
}

// Attached returns the id that Attach has added to an error, or 0.
func Attached(err error) ID {
	for _, detail := range status.Convert(err).Details() {
		if id, ok := detail.(*vipkvpb.CallId); ok {
			return ParseID(id.Id)
		}
	}
	return 0
}

// Attempt is what a client says about one attempt of a call. A node cannot verify it, and uses it only for reports.
type Attempt struct {
	ID      ID
	Retries int           // the number of earlier attempts
	Elapsed time.Duration // since the application made the call
}

// String returns the value for Header, such as "9f3c2a7be1d04c55;retries=2;elapsed=340". The time is in milliseconds.
func (a Attempt) String() string {
	return fmt.Sprintf("%s;retries=%d;elapsed=%d", a.ID, a.Retries, max(a.Elapsed.Milliseconds(), 0))
}

// ParseAttempt reads the value of Header. A call must not fail because of its diagnostics, so malformed and unknown parts are ignored.
func ParseAttempt(text string) (a Attempt) {
	if text == "" || len(text) > TextBytesMax {
		return a
	}
	id, rest, _ := strings.Cut(text, ";")
	a.ID = ParseID(id)
	for part := range strings.SplitSeq(rest, ";") {
		name, value, _ := strings.Cut(part, "=")
		switch n, err := strconv.ParseUint(value, 10, 64); {
		case err != nil:
		case name == "retries":
			a.Retries = int(min(n, retriesMax))
		case name == "elapsed":
			a.Elapsed = time.Duration(min(n, uint64(elapsedMax.Milliseconds()))) * time.Millisecond
		}
	}
	return a
}
