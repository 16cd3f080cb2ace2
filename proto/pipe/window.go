package pipe

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// windowLife is how long the window in a message holds.
const windowLife = 2 * time.Second

type windowKey struct{}

// WithWindow returns a context for the stream of a pipe. The server sends the result of window with each message, as
// vipkvpb.Answers.Window.
func WithWindow(ctx context.Context, window func() uint32) context.Context {
	return context.WithValue(ctx, windowKey{}, window)
}

// advice is the newest window that any pipe of a connection has received.
type advice struct{ last atomic.Pointer[window] } // nil: none

type window struct {
	size  int
	until time.Time
}

func (a *advice) set(size uint32) {
	if size > 0 {
		a.last.Store(&window{int(size), time.Now().Add(windowLife)})
	} else if a.last.Load() != nil {
		a.last.Store(nil)
	}
}

// Window returns how many calls the server wants to have in progress on this connection, or 0 if it has set no limit. The
// Conn does not enforce it.
func (c *Conn) Window() int {
	if w := c.advice.last.Load(); w != nil && time.Now().Before(w.until) {
		return w.size
	}
	return 0
}

// Backlog is an option that describes the calls that wait in the client. A call that does not travel on a pipe ignores it.
type Backlog struct {
	grpc.EmptyCallOption
	Unsent uint32 // vipkvpb.Call.Unsent
	Late   bool   // vipkvpb.Call.Late
}
