package sockowner

import (
	"context"
	"errors"
	"os/exec"
	"sync"
	"time"
)

// errLsofStalled means that this run of lsof, or a recent one, timed out.
var errLsofStalled = errors.New("lsof timed out")

// lsofWaitDelay is how long lsof's output may stay open after it has exited. A helper that it forks can hold it.
const lsofWaitDelay = time.Second

// lsofRunner runs lsof, which can stall on an unreachable network mount. After a timeout, runs fail immediately
// for a while, because a cold start makes many queries and would otherwise wait for each of them.
type lsofRunner struct {
	program    string
	timeout    time.Duration
	retryDelay time.Duration // how long runs fail immediately after a timeout

	mu       sync.Mutex // guards the fields below
	retryAt  time.Time
	lastExit <-chan struct{} // closed once the process that timed out last has exited; nil before any timeout
}

// run returns the output of lsof. It ignores the exit status: lsof also fails if nothing matches, and
// the local supervisor, which reaps every child that it has, may collect the status first.
func (r *lsofRunner) run(args ...string) ([]byte, error) {
	if r.isSuspended(time.Now()) {
		return nil, errLsofStalled
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	// -b avoids kernel calls that may block, -w silences the warnings about that, and -nP avoids name lookups.
	cmd := exec.CommandContext(ctx, r.program, append([]string{"-b", "-w", "-nP"}, args...)...)
	cmd.WaitDelay = lsofWaitDelay
	var out []byte
	var err error
	exited := make(chan struct{})
	// A process that is blocked in the kernel survives SIGKILL, and Output waits for it despite WaitDelay.
	go func() {
		defer close(exited)
		out, err = cmd.Output()
	}()
	select {
	case <-exited:
	case <-ctx.Done():
	}
	if ctx.Err() != nil { // any output may be incomplete
		r.suspend(exited)
		return nil, errLsofStalled
	}
	if cmd.Process == nil { // it did not start
		return nil, err
	}
	return out, nil
}

// suspend makes runs fail until retryDelay has passed and exited is closed, so that unkillable processes do not
// accumulate.
func (r *lsofRunner) suspend(exited <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retryAt = time.Now().Add(r.retryDelay)
	r.lastExit = exited
}

func (r *lsofRunner) isSuspended(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastExit == nil {
		return false
	}
	select {
	case <-r.lastExit:
		return now.Before(r.retryAt)
	default:
		return true
	}
}
