package admission

import "github.com/vipkv/vipkv/proto/rpcerr"

// ReceiveText is like Receive for a request that is not encoded as protobuf. n is the size of the whole text as far as
// it is known, so a request of unknown size calls it with a growing n.
//
// The text may exceed the limit of requests by half, which is room for base64 and the names of fields. That excess is
// not charged, or the largest Commit would not fit into a tenant's quota. The decoded request must pass CheckDecoded.
func (s *Share) ReceiveText(n int) error {
	limit := s.requestBytesMax()
	if n > limit+limit/2 {
		return rpcerr.TooLarge("request", n, limit+limit/2)
	}
	if err := s.weigh(int64(n)); err != nil {
		return err
	}
	more := int64(min(n, limit)) - s.requestCharge
	if !s.pool.takeIn(s.stripe, s.party, received, more) {
		return s.control.throttled(received)
	}
	s.requestCharge += more
	s.receivedBytes += int(more)
	return nil
}

// CheckDecoded fails if a request that came as text would be too large as protobuf, in which it has n bytes.
func (s *Share) CheckDecoded(n int) error {
	if limit := s.requestBytesMax(); n > limit {
		return rpcerr.TooLarge("request", n, limit)
	}
	return nil
}
