package watchdog

import "context"

// pointsKey finds the function of WithFaultPoints in a context.
type pointsKey struct{}

// WithFaultPoints returns a context under which each Loop calls hit with its name, so that a test can pause it. hit may be nil.
func WithFaultPoints(ctx context.Context, hit func(name string)) context.Context {
	if hit == nil {
		return ctx
	}
	return context.WithValue(ctx, pointsKey{}, hit)
}

// Loop returns the context for a long-lived loop. Outside tests, that is ctx.
func Loop(ctx context.Context, name string) context.Context {
	hit, ok := ctx.Value(pointsKey{}).(func(string))
	if !ok {
		return ctx
	}
	return pointContext{ctx, func() { hit(name) }}
}

// pointContext gives a loop a fault point without a line of its own: every loop asks for Done before it waits.
type pointContext struct {
	context.Context
	hit func()
}

// Done implements context.Context.
func (c pointContext) Done() <-chan struct{} {
	c.hit()
	return c.Context.Done()
}
