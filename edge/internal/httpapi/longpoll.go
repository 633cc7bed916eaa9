package httpapi

import (
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// MaxLongPollWait caps the ?wait= parameter of long-polling requests.
const MaxLongPollWait = 60 * time.Second

// BeginLongPoll parses ?wait= and returns how long the request may wait. A waiting request occupies one of
// slots until release is called. resourceName is a plural such as "calls" that says, in an error response,
// what the request waits for. ok is false if the request has been refused.
func BeginLongPoll(
	w http.ResponseWriter, info *RequestInfo, slots *quota.Pool, resourceName string,
) (wait time.Duration, release func(), ok bool) {
	wait, ok = ParseWait(info.Query)
	if !ok {
		WriteBadRequest(w, "The wait parameter must be a duration of at most 60s, such as 30s or 500ms.")
		return 0, nil, false
	}
	if wait == 0 {
		return 0, func() {}, true
	}
	switch err := slots.Take(info.QuotaKey(), 1); {
	case errors.Is(err, quota.ErrCallerLimit):
		RefuseOverQuota(w, "requests waiting for "+resourceName)
		return 0, nil, false
	case err != nil:
		return 0, func() {}, true // no free slot: respond at once, and the caller polls again
	}
	return wait, func() { slots.Release(info.QuotaKey(), 1) }, true
}

// localPollSlice is how soon a long poll notices the stop of a local project.
const localPollSlice = 500 * time.Millisecond

// LongPoll calls read with the time for which the queue may hold it. On a local stack, a stop can make the wait
// pointless, so read is repeated with short times until it reports that the wait is over.
func (a *API) LongPoll(wait time.Duration, read func(wait time.Duration) (isOver bool)) {
	if a.Projects == nil {
		read(wait)
		return
	}
	deadline := time.Now().Add(wait)
	for isOver := false; !isOver; {
		isOver = read(min(wait, localPollSlice)) || wait <= localPollSlice
		wait = max(0, time.Until(deadline))
	}
}

// ParseWait parses ?wait=, which is a duration or a number of seconds. It returns zero if the parameter is
// absent, and at most MaxLongPollWait.
func ParseWait(query string) (time.Duration, bool) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return 0, false
	}
	text := values.Get("wait")
	if text == "" {
		return 0, true
	}
	if seconds, err := strconv.ParseUint(text, 10, 16); err == nil {
		return min(time.Duration(seconds)*time.Second, MaxLongPollWait), true
	}
	wait, ok := userinput.Duration(text, 0)
	return min(wait, MaxLongPollWait), ok && wait >= 0
}
