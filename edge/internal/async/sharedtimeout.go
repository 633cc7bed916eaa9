package async

import (
	"context"
	"sync"
	"time"
)

// timeoutContextCache reuses one timeout context for all requests that start close together, within 5% of the
// timeout's length. A request's context may therefore expire up to 5% early. A separate context and timer per
// request would cost about a twentieth of the edge's CPU time per accepted call. The zero value is ready to
// use, and it is safe for concurrent use.
type timeoutContextCache struct {
	mu       sync.Mutex // guards the fields below
	ctx      context.Context
	deadline time.Time
}

// contextWithTimeout returns a context that expires after about timeout and has no other cause of
// cancellation. timeout must be the same in every call.
func (c *timeoutContextCache) contextWithTimeout(timeout time.Duration) context.Context {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx == nil || c.deadline.Sub(now) < timeout-timeout/20 {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		context.AfterFunc(ctx, cancel) // release the context once it has expired
		c.ctx, c.deadline = ctx, now.Add(timeout)
	}
	return c.ctx
}
