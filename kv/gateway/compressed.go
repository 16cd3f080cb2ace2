package gateway

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// This file accepts requests that are compressed with gzip. gRPC itself refuses a call with any other encoding.

// gzipBytesMin is the size of gzip's header and trailer. The trailer ends with the size of the content.
const gzipBytesMin = 18

// usesGzip reports whether the call's header grpc-encoding names gzip.
func (w *wire) usesGzip() bool { return w.transport.RecvCompress() == gzip.Name }

// answerUncompressed keeps gRPC from compressing the answers to a compressed call. It would do that into buffers of
// its own, which are not charged.
func (w *wire) answerUncompressed() error {
	if !w.usesGzip() {
		return nil
	}
	return grpc.SetSendCompressor(w.ctx, encoding.Identity)
}

// decompress frees a message that is marked as compressed, and returns its content. It charges the size that the message
// declares before it expands anything.
func (w *wire) decompress(message mem.Buffer) (mem.Buffer, error) {
	defer message.Free()
	in := message.ReadOnlyData()
	switch {
	case w.share.Rule.OpensPipe:
		return nil, status.Error(codes.Unimplemented, "the messages of a pipe must not be compressed")
	case !w.usesGzip():
		return nil, status.Error(codes.InvalidArgument, "the request is compressed, but the header grpc-encoding does not name gzip")
	case len(in) < gzipBytesMin:
		return nil, errNotGzip()
	}
	size := int(binary.LittleEndian.Uint32(in[len(in)-4:]))
	if err := w.share.Decompress(size); err != nil {
		return nil, err
	}
	out := buffers{}.Get(size)
	if !gunzip(*out, in) {
		buffers{}.Put(out)
		return nil, errNotGzip()
	}
	return mem.NewBuffer(out, buffers{}), nil
}

func errNotGzip() error {
	return status.Error(codes.InvalidArgument, "the request is marked as compressed, but is not one valid member of gzip")
}

// gunzip reports whether in expands to exactly len(out) bytes, which it stores in out.
func gunzip(out, in []byte) bool {
	r, err := encoding.GetCompressor(gzip.Name).Decompress(bytes.NewReader(in))
	if err != nil {
		return false
	}
	if c, ok := r.(io.Closer); ok {
		defer func() { _ = c.Close() }() // only returns the reader to its pool
	}
	if _, err := io.ReadFull(r, out); err != nil {
		return false
	}
	n, err := r.Read(make([]byte, 1)) // verifies the checksum
	return n == 0 && errors.Is(err, io.EOF)
}
