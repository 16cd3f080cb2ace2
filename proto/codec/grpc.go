package codec

import (
	"fmt"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// GRPC is an encoding.CodecV2 that can replace gRPC's own at either end of a connection.
type GRPC struct{}

// Name implements encoding.CodecV2. The empty name leaves the content type at gRPC's default.
func (GRPC) Name() string { return "" }

// Marshal implements encoding.CodecV2.
func (GRPC) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("a %T is not a message", v)
	}
	size := Size(m)
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := AppendSized(make([]byte, 0, size), m, size)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	pool := mem.DefaultBufferPool()
	b := pool.Get(size)
	if _, err := AppendSized((*b)[:0], m, size); err != nil {
		pool.Put(b)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, pool)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (GRPC) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("a %T is not a message", v)
	}
	b := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer b.Free()
	return Unmarshal(b.ReadOnlyData(), m)
}
