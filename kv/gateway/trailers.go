package gateway

import (
	"encoding/base64"
	"errors"
	"strings"

	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// trailerBytesMax bounds an error in the trailers of an answer. gRPC's clients for Java, Python, C++ and others
	// accept 8 KiB of trailers by default. With more, the caller would see a transport error instead.
	trailerBytesMax = 7 << 10
	// A shortened error keeps this many bytes of each text and key, and this many waits of a deadlock.
	shortTextBytes = 512
	shortKeyBytes  = 64
	shortWaits     = 32
)

// fitTrailers returns err, which is nil or has a gRPC status. If err is too long for the trailers, it returns a shortened error
// with the same code, type and id.
func fitTrailers(err error) error {
	s := status.Convert(err)
	if err == nil || trailerBytes(s) <= trailerBytesMax {
		return err
	}
	if id := callinfo.Attached(err); id != 0 {
		return callinfo.Attach(shorten(s), id)
	}
	return shorten(s)
}

func shorten(s *status.Status) error {
	err := s.Err()
	short := status.New(s.Code(), shortText(s.Message()))
	var typed rpcerr.Error
	if !errors.As(rpcerr.Decode(err), &typed) {
		return short.Err()
	}
	detail := typed.Detail() // of a decoded copy, so it may be changed
	shortenDetail(detail)
	detailed, detailErr := short.WithDetails(detail)
	if detailErr != nil {
		return err
	}
	return detailed.Err()
}

// trailerBytes returns the size of a status on the wire: its text with percent escapes, and the whole of it in base64.
func trailerBytes(s *status.Status) int {
	text := s.Message()
	n := len(text)
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' || text[i] == '%' {
			n += 2
		}
	}
	return n + base64.StdEncoding.EncodedLen(gproto.Size(s.Proto()))
}

// shortenDetail shortens the fields whose size depends on the caller's keys or texts.
func shortenDetail(detail *vipkvpb.ErrorDetail) {
	if d := detail.GetStaleEpoch(); d != nil {
		d.Ranges = nil // they are only a hint
	}
	if d := detail.GetDeadlock(); d != nil {
		d.Cycle = d.Cycle[:min(len(d.Cycle), shortWaits)]
		for _, w := range d.Cycle {
			w.Key = w.Key[:min(len(w.Key), shortKeyBytes)]
		}
	}
	if d := detail.GetInvalidArgument(); d != nil {
		d.Reason = shortText(d.Reason)
	}
}

func shortText(text string) string {
	if len(text) <= shortTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:shortTextBytes], "") + "..."
}
