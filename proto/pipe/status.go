package pipe

import (
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// encodedStatus is the status of an error, and its encoding.
type encodedStatus struct {
	status  *status.Status
	encoded []byte
}

// encodeStatus returns vipkvpb.Answer.Status for an error. refused is true for a Request.err. An overloaded server refuses
// thousands of calls with one status, which is then encoded once.
func (p *serverPipe) encodeStatus(err error, refused bool) []byte {
	converted, ok := status.FromError(err)
	if !ok {
		converted = status.FromContextError(err) // as gRPC does for a unary call
	}
	if refused && converted == p.refused.status {
		return p.refused.encoded
	}
	s := converted.Proto()
	encoded, err := proto.Marshal(s)
	if err != nil { // the error text is not valid UTF-8
		s.Message, s.Details = "the error has no readable text", nil
		encoded, _ = proto.Marshal(s)
	}
	if refused {
		p.refused = encodedStatus{converted, encoded}
	}
	return encoded
}
