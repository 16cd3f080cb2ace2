package node

import (
	"context"
	"log/slog"
	"runtime/debug"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// recoverCommands recovers from a panic in a command that another node sent. It logs the stack and returns an internal
// error. Package admission does the same for commands that come directly from clients. A panic in any other call
// between nodes ends the process. Such calls may change the state of Raft or of the placement driver, and that state
// cannot be trusted after a panic.
func recoverCommands(log *slog.Logger) grpc.UnaryServerInterceptor {
	return func(
		ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler,
	) (resp any, err error) {
		if info.FullMethod != internalpb.Ranges_Execute_FullMethodName && info.FullMethod != internalpb.Ranges_ExecuteAll_FullMethodName {
			return h(ctx, req)
		}
		defer func() {
			if p := recover(); p != nil {
				log.Error("a request panicked", "method", info.FullMethod, "panic", p, "stack",
					string(debug.Stack()))
				resp, err = nil, status.Error(codes.Internal, "internal error")
			}
		}()
		return h(ctx, req)
	}
}
