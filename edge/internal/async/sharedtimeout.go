package async

import (
	"context"
	"sync"
	"time"
)

// sharedTimeout provides timeout contexts that are shared by all requests that start within 5% of the
// timeout. A context may therefore expire up to 5% early. Sharing pays because a separate context and timer
// would be about 5% of the edge's CPU time per accepted call. The zero value is ready to use, and it is safe
// for concurrent use.
type sharedTimeout struct {
	mu       sync.Mutex // guards the fields below
	ctx      context.Context
	deadline time.Time
}

// contextFor returns a context that expires after about d and is never canceled earlier. d must be the same
// in every call.
func (t *sharedTimeout) contextFor(d time.Duration) context.Context {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx == nil || t.deadline.Sub(now) < d-d/20 {
		ctx, cancel := context.WithTimeout(context.Background(), d)
		context.AfterFunc(ctx, cancel) // release the context once it has expired
		t.ctx, t.deadline = ctx, now.Add(d)
	}
	return t.ctx
}
