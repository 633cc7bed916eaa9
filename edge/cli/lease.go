package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

const (
	leaseRetryInterval = 100 * time.Millisecond
	// leasePollTimeout is how long one long poll waits for the lock to change.
	leasePollTimeout = 5 * time.Second
	releaseTimeout   = 3 * time.Second
)

var errLockLost = errors.New("the lock has expired, or was deleted or replaced")

// lease is one process's claim on a lock. The lock is a value with a TTL in the key-value store under /data.
// A lease is not safe for concurrent use.
//
// The value is holderID, which is unique to this process. After a write with an unknown outcome, the lease
// reads the value to find out whether it holds the lock. It never uses the ETag of a 412 response, which may
// belong to another holder's version.
type lease struct {
	edge     *Edge
	connect  Connect
	scope    dataScope
	name     string
	holderID string
	ttl      time.Duration

	etag                string    // ETag of the last version known to be ours; empty if there is none
	renewedAt           time.Time // when the last successful write was sent; zero if the lock is not held
	writeOutcomeUnknown bool      // a write failed in a way that may still have stored the value
	closeReopenedTunnel func()    // closes edge if reopenTunnel has opened it
}

func newLease(e *Edge, connect Connect, scope dataScope, name string, ttl time.Duration) *lease {
	host, _ := os.Hostname() // informational only
	return &lease{
		edge:     e,
		connect:  connect,
		scope:    scope,
		name:     name,
		ttl:      ttl,
		holderID: fmt.Sprintf("%s pid %d %s", host, os.Getpid(), rand.Text()),

		closeReopenedTunnel: func() {},
	}
}

// renewAt, terminateAt and killAt return when to renew the lease, and when to send SIGTERM and SIGKILL to the
// command if renewal fails. They count from when the last write was sent, which is before the server started
// the TTL, so they always precede the expiry.
func (l *lease) renewAt() time.Time     { return l.renewedAt.Add(l.ttl / 3) }
func (l *lease) terminateAt() time.Time { return l.renewedAt.Add(l.ttl / 3 * 2) }
func (l *lease) killAt() time.Time      { return l.renewedAt.Add(l.ttl / 10 * 9) }

// acquire waits for the lock, until giveUpAt unless that is zero. While waiting, it writes the current holder
// to progressOut.
func (l *lease) acquire(ctx context.Context, giveUpAt time.Time, progressOut io.Writer) error {
	reachedEdge, lastHolder := false, ""
	for {
		err := l.createOrRenew(ctx, l.ttl/3)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil && l.isTunnelClosed(err) {
			return fmt.Errorf("kubectl port-forward exited; run the command again: %w", err)
		}
		reachedEdge = reachedEdge || httpStatusOf(err) != 0
		// Give up if the edge has never responded, unless the request merely timed out, or if the error is
		// permanent. A 412 is not permanent: it means that the lock is taken.
		if (!reachedEdge && !errors.Is(err, context.DeadlineExceeded)) ||
			(!isTransient(err) && httpStatusOf(err) != http.StatusPreconditionFailed) {
			return err
		}
		var holder, etag string
		if httpStatusOf(err) == http.StatusPreconditionFailed {
			holder, etag, _ = l.fetchAndUpdateETag(ctx) // after an error, just try again
			if holder == l.holderID {
				continue
			}
			err = exitError{fmt.Errorf("%s is held by %s", l.name, describeHolder(holder)), exitLockTaken}
		}
		pollTimeout := leasePollTimeout
		if !giveUpAt.IsZero() {
			pollTimeout = min(pollTimeout, time.Until(giveUpAt))
		}
		if pollTimeout <= 0 {
			return err
		}
		if etag != "" && holder != lastHolder {
			lastHolder = holder
			fmt.Fprintf(progressOut, "waiting: %v\n", err)
		}
		if !l.awaitChange(ctx, etag, pollTimeout) && !notify.Sleep(ctx, leaseRetryInterval) {
			return ctx.Err()
		}
	}
}

// describeHolder formats a lock's value for a message, without its random suffix.
func describeHolder(value string) string {
	const maxLength = 80
	if value == "" {
		return "another process"
	}
	if strings.Contains(value, " pid ") {
		value = value[:strings.LastIndexByte(value, ' ')]
	}
	return printable.Escape(truncate.Prefix(value, maxLength))
}

// awaitChange long-polls for at most timeout until the lock's ETag differs from etag. It reports whether the
// poll succeeded.
func (l *lease) awaitChange(ctx context.Context, etag string, timeout time.Duration) bool {
	if etag == "" {
		return false
	}
	query := url.Values{"wait": {fmt.Sprintf("%dms", timeout.Milliseconds()+1)}}
	_, _, err := l.sendRequest(ctx, timeout+requestTimeout, http.MethodGet, query, http.Header{"If-None-Match": {etag}})
	return err == nil || isNotFound(err)
}

// keepAlive renews the lock until ctx ends, and then returns nil. It returns an error at terminateAt at the latest
// if the lock cannot be renewed.
func (l *lease) keepAlive(ctx context.Context) error {
	for notify.Sleep(ctx, time.Until(l.renewAt())) {
		renewCtx, cancel := context.WithDeadline(ctx, l.terminateAt())
		err := l.renew(renewCtx)
		cancel()
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// renew resets the lock's TTL, retrying until ctx ends. It returns errLockLost if the lock is no longer ours.
func (l *lease) renew(ctx context.Context) error {
	for {
		err := l.createOrRenew(ctx, l.ttl/6)
		if httpStatusOf(err) == http.StatusPreconditionFailed {
			var holder string
			holder, _, err = l.fetchAndUpdateETag(ctx)
			if isNotFound(err) || (err == nil && holder != l.holderID) {
				l.renewedAt = time.Time{} // moves killAt into the past, so the command gets no grace period
				return errLockLost
			}
			if err == nil {
				continue
			}
		}
		if err == nil {
			return nil
		}
		if !notify.Sleep(ctx, leaseRetryInterval) {
			return fmt.Errorf("the lock could not be renewed in time: %w", err)
		}
	}
}

// release deletes the lock if it is ours.
func (l *lease) release(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	if l.writeOutcomeUnknown {
		if _, _, err := l.fetchAndUpdateETag(ctx); err != nil && !isNotFound(err) {
			return err
		}
	}
	for l.etag != "" {
		_, _, err := l.sendRequest(ctx, releaseTimeout, http.MethodDelete, url.Values{}, http.Header{"If-Match": {l.etag}})
		if httpStatusOf(err) == http.StatusPreconditionFailed {
			_, _, err = l.fetchAndUpdateETag(ctx) // a renewal that timed out may have changed the ETag since
		} else if err == nil {
			return nil
		}
		if err != nil && !isNotFound(err) && (!isTransient(err) || !notify.Sleep(ctx, leaseRetryInterval)) {
			return err
		}
	}
	return nil
}

// createOrRenew creates the lock, or resets its TTL if l.etag shows that we hold it.
func (l *lease) createOrRenew(ctx context.Context, timeout time.Duration) error {
	condition := http.Header{"If-None-Match": {"*"}}
	if l.etag != "" {
		condition = http.Header{"If-Match": {l.etag}}
	}
	sentAt := time.Now()
	_, etag, err := l.sendRequest(ctx, timeout, http.MethodPost, url.Values{
		"ttl": {strconv.FormatInt(l.ttl.Milliseconds(), 10)},
	}, condition)
	if err == nil && etag == "" {
		err = fmt.Errorf("the response of %s has no ETag", l.edge.url)
	}
	if err != nil {
		l.writeOutcomeUnknown = l.writeOutcomeUnknown || isTransient(err)
		return err
	}
	l.etag = etag
	l.renewedAt = sentAt
	return nil
}

// fetchAndUpdateETag returns the lock's value and ETag. It stores the ETag in l.etag if the value is ours, and clears
// l.etag if it is not.
func (l *lease) fetchAndUpdateETag(ctx context.Context) (holder, etag string, err error) {
	holder, etag, err = l.sendRequest(ctx, l.ttl/3, http.MethodGet, url.Values{}, nil)
	switch {
	case err == nil && holder == l.holderID:
		l.etag = etag
	case err == nil, isNotFound(err):
		l.etag = ""
	}
	return holder, etag, err
}

// isTunnelClosed reports whether a request was not sent because the port-forward to the edge has ended, as it does
// when the edge's pod is replaced.
func (l *lease) isTunnelClosed(err error) bool {
	netErr, ok := errors.AsType[*net.OpError](err)
	usesTunnel := l.edge.onClose != nil
	return usesTunnel && ok && netErr.Op == "dial" && !netErr.Timeout()
}

// reopenTunnel connects from scratch. ctx limits the attempt, but not the life of the new tunnel.
func (l *lease) reopenTunnel(ctx context.Context) error {
	tunnelCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	// connect can outlast its context, for example while kubectl's credential plugin waits for a login. That must
	// not delay stopping the command.
	var edge *Edge
	connected := make(chan error, 1)
	go func() {
		var err error
		edge, err = l.connect(tunnelCtx)
		connected <- err
	}()
	var err error
	select {
	case err = <-connected:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		return fmt.Errorf("restarting kubectl port-forward: %w", err)
	}
	l.closeReopenedTunnel()
	l.edge = edge
	l.closeReopenedTunnel = func() {
		edge.Close()
		cancel()
	}
	return nil
}

// sendRequest is like sendOnce, but the lock's holder reopens a tunnel that has closed. A waiter does not: if the user
// has switched kubectl's context, it would take the lock of another cluster.
func (l *lease) sendRequest(
	ctx context.Context, timeout time.Duration, method string, query url.Values, header http.Header,
) (value, etag string, err error) {
	value, etag, err = l.sendOnce(ctx, timeout, method, query, header)
	if l.renewedAt.IsZero() || !l.isTunnelClosed(err) {
		return value, etag, err
	}
	if err := l.reopenTunnel(ctx); err != nil {
		return "", "", err
	}
	return l.sendOnce(ctx, timeout, method, query, header)
}

// sendOnce sends one request for the lock's key, and returns the response's body and ETag. A POST writes
// holderID.
func (l *lease) sendOnce(
	ctx context.Context, timeout time.Duration, method string, query url.Values, header http.Header,
) (value, etag string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var body io.Reader
	if method == http.MethodPost {
		body = strings.NewReader(l.holderID)
	}
	response, err := l.edge.send(ctx, method, l.scope.urlPath(l.name, query), header, body)
	if err != nil {
		return "", "", err
	}
	defer response.Body.Close()
	if err := checkResponse(response); err != nil {
		return "", "", err
	}
	if response.StatusCode >= http.StatusMultipleChoices && response.StatusCode != http.StatusNotModified {
		return "", "", &responseError{status: response.StatusCode, message: "unexpected status " + response.Status}
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<10))
	if err != nil {
		return "", "", fmt.Errorf("reading the lock: %w", err)
	}
	return string(text), strings.TrimPrefix(response.Header.Get("ETag"), "W/"), nil // proxies that compress add W/
}

// httpStatusOf returns the HTTP status of a responseError, or 0 for any other error.
func httpStatusOf(err error) int {
	if r, ok := errors.AsType[*responseError](err); ok {
		return r.status
	}
	return 0
}

// isTransient reports whether a failed request may succeed later.
func isTransient(err error) bool {
	status := httpStatusOf(err)
	return status == 0 || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}
