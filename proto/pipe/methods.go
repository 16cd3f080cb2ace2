package pipe

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/reuse"
)

// Methods is a registry of unary gRPC methods, in which a Handler looks up the method of a call. It implements
// grpc.ServiceRegistrar. All services must be registered before the first call.
type Methods struct{ byName map[string]Method }

// Method is a unary method of a service.
type Method struct {
	Service any // the first argument of Handle
	Handle  grpc.MethodHandler
}

// RegisterService implements grpc.ServiceRegistrar.
func (m *Methods) RegisterService(s *grpc.ServiceDesc, service any) {
	if m.byName == nil {
		m.byName = map[string]Method{}
	}
	for _, method := range s.Methods {
		m.byName["/"+s.ServiceName+"/"+method.MethodName] = Method{service, method.Handler}
	}
}

// Find returns the method with this full name, or a gRPC status error with the code Unimplemented.
func (m *Methods) Find(name string) (Method, error) {
	found, ok := m.byName[name]
	if !ok {
		return found, status.Error(codes.Unimplemented, "there is no such unary method")
	}
	return found, nil
}

// Handler returns a Handler that calls the methods through the interceptor i. The Handler does not count requests or
// answers against any memory limit.
func (m *Methods) Handler(i grpc.UnaryServerInterceptor) Handler {
	var buffers reuse.Buffers
	return func(ctx context.Context, r *Request) (Response, error) {
		method, err := m.Find(r.Method)
		if err != nil {
			return Response{}, err
		}
		if r.Shared {
			ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(credentialHeader, r.Authorization))
		}
		answer, err := method.Handle(method.Service, ctx, func(into any) error {
			defer r.MarkCharged()
			return codec.Unmarshal(r.Request, into.(proto.Message))
		}, i)
		if err != nil {
			return Response{}, err
		}
		message := answer.(proto.Message)
		size := codec.Size(message)
		encoded, buffer := buffers.Get(size)
		encoded, err = codec.AppendSized(encoded, message, size)
		return Response{Bytes: encoded, Buffer: buffer}, err
	}
}
