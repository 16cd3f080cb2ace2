package gateway

import (
	"bytes"
	stdgzip "compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestCompressedRequestsHaveTheLimitsOfOthers(t *testing.T) {
	s := serve(t)
	kv, ctx := vipkvpb.NewKVClient(s.dial()), metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
	for _, size := range []int{0, 100, 1 << 20} {
		resp, err := kv.Put(ctx, &vipkvpb.PutRequest{Key: []byte("k"), Value: make([]byte, size)}, grpc.UseCompressor(gzip.Name))
		if resp.GetVersion() != 7 {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	if page, err := kv.Scan(ctx, &vipkvpb.ScanRequest{}, grpc.UseCompressor(gzip.Name)); len(page.GetItems()) != 1 {
		t.Errorf("an empty request with a large answer: %v", err)
	}
	_, err := kv.Put(ctx, &vipkvpb.PutRequest{Value: make([]byte, admission.RequestBytesMax)}, grpc.UseCompressor(gzip.Name))
	if _, ok := errors.AsType[*rpcerr.TooLargeError](rpcerr.Decode(err)); !ok {
		t.Errorf("a request that expands beyond the limit: %v", err)
	}
	s.until("the release of all charges", func() bool {
		ofRequests, ofAnswers := s.control.Held()
		return ofRequests+ofAnswers == 0
	})
}

func FuzzGunzip(f *testing.F) {
	var valid bytes.Buffer
	w := stdgzip.NewWriter(&valid)
	if _, err := w.Write(make([]byte, 1000)); errors.Join(err, w.Close()) != nil {
		f.Fatal(err)
	}
	n := valid.Len()
	f.Add(valid.Bytes())
	f.Add(valid.Bytes()[:n-1])
	f.Add(bytes.Repeat(valid.Bytes(), 2))
	f.Add(binary.LittleEndian.AppendUint32(bytes.Clone(valid.Bytes()[:n-4]), 10)) // understates its size
	f.Fuzz(func(t *testing.T, in []byte) {
		if len(in) < gzipBytesMin {
			return
		}
		out := make([]byte, binary.LittleEndian.Uint32(in[len(in)-4:])%(1<<20))
		var want []byte
		r, err := stdgzip.NewReader(bytes.NewReader(in))
		if err == nil {
			want, err = io.ReadAll(r)
		}
		if ok := gunzip(out, in); ok != (err == nil && len(want) == len(out)) || ok && !bytes.Equal(out, want) {
			t.Errorf("got %v for %d bytes; the content has %d: %v", ok, len(out), len(want), err)
		}
	})
}
