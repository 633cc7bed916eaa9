package dispatch

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// specWithRetries returns function settings with the given retry delays in seconds and the statuses to retry.
// The test cases call these statuses listed.
func specWithRetries(delays []int, statuses ...int) *function.Specification {
	s := function.Default()
	s.Configuration.DefaultAsync = function.RetryConfiguration{
		HttpTimeout: 30, TimeoutRetries: delays, HttpStatusRetries: statuses,
	}
	return &s
}

func TestDecideOutcome(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	twoRetries := specWithRetries([]int{2, 4}, 500, 202, 302)
	customSuccess := specWithRetries([]int{2}, 503, 409)
	customSuccess.Configuration.DefaultAsync.HttpStatusSuccess = []int{303, 409, 500}
	noCallback := specWithRetries([]int{2, 4}, 500, 202)
	noCallback.Configuration.DefaultAsync.NoCallback = true
	responded := func(status uint32) attemptResult {
		return attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status}
	}
	for name, tc := range map[string]struct {
		spec          *function.Specification
		attempts      uint32
		result        attemptResult
		outcome       raftcmd.Outcome
		status        uint32
		nextAttemptMs int64
		text          string
		maxAttempts   uint32
	}{
		"200": {
			spec: twoRetries, attempts: 1, result: responded(200), outcome: raftcmd.OutcomeSucceeded, status: 200,
		},
		"204 on the last attempt": {
			spec: twoRetries, attempts: 3, result: responded(204), outcome: raftcmd.OutcomeSucceeded, status: 204,
		},
		"304 is a success": {
			spec: twoRetries, attempts: 1, result: responded(304), outcome: raftcmd.OutcomeSucceeded, status: 304,
		},
		"303 is a failure": {
			spec: twoRetries, attempts: 1, result: responded(303), outcome: raftcmd.OutcomeDead, status: 303,
			text: function.ExplainUnsuccessfulStatus("DefaultAsync", 303, ""),
		},
		"a redirect keeps the edge's reason": {
			spec: twoRetries, attempts: 1, result: attemptResult{
				outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 307, reason: "to /login",
			}, outcome: raftcmd.OutcomeDead, status: 307, text: "to /login",
		},
		"101": {
			spec: twoRetries, attempts: 1, result: responded(101), outcome: raftcmd.OutcomeDead, status: 101,
			text: function.ExplainUnsuccessfulStatus("DefaultAsync", 101, ""),
		},
		"configured as success": {
			spec: customSuccess, attempts: 1, result: responded(303), outcome: raftcmd.OutcomeSucceeded, status: 303,
		},
		"configured as both success and retry": {
			spec: customSuccess, attempts: 1, result: responded(409), outcome: raftcmd.OutcomeSucceeded, status: 409,
		},
		"a callback that failed": {
			spec: customSuccess, attempts: 1, result: attemptResult{
				outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 500, fromCallback: true,
			}, outcome: raftcmd.OutcomeDead, status: 500, text: "status 500 is not retried",
		},
		"202 awaits, even if listed": {
			spec: twoRetries, attempts: 3, result: responded(202), outcome: raftcmd.OutcomeAwaiting, status: 202,
		},
		"202 without callbacks": {
			spec: noCallback, attempts: 1, result: responded(202), outcome: raftcmd.OutcomeSucceeded, status: 202,
		},
		"500 without callbacks": {
			spec: noCallback, attempts: 1, result: responded(500), outcome: raftcmd.OutcomeRetry, status: 500,
			nextAttemptMs: now + 2000, text: "status 500",
		},
		"listed below 400 is retried": {
			spec: twoRetries, attempts: 1, result: responded(302), outcome: raftcmd.OutcomeRetry, status: 302,
			nextAttemptMs: now + 2000, text: "status 302",
		},
		"listed, first attempt": {
			spec: twoRetries, attempts: 1, result: responded(500), outcome: raftcmd.OutcomeRetry, status: 500,
			nextAttemptMs: now + 2000, text: "status 500",
		},
		"listed, second attempt": {
			spec: twoRetries, attempts: 2, result: responded(500), outcome: raftcmd.OutcomeRetry, status: 500,
			nextAttemptMs: now + 4000, text: "status 500",
		},
		"listed, last attempt": {
			spec: twoRetries, attempts: 3, result: responded(500), outcome: raftcmd.OutcomeDead, status: 500, text: "status 500",
		},
		"retries were reduced in the settings": {
			spec: twoRetries, attempts: 9, result: responded(500), outcome: raftcmd.OutcomeDead, status: 500, text: "status 500",
		},
		"not listed": {
			spec: twoRetries, attempts: 1, result: responded(503), outcome: raftcmd.OutcomeDead, status: 503,
			text: "status 503 is not retried",
		},
		"no response, nothing listed": {
			spec: specWithRetries([]int{1}), attempts: 1, result: noResponseResult("cut"), outcome: raftcmd.OutcomeRetry,
			nextAttemptMs: now + 1000, text: "cut",
		},
		"no response and no reason": {
			spec: specWithRetries(nil), attempts: 1, result: noResponseResult(""), outcome: raftcmd.OutcomeDead,
			text: "no answer",
		},
		"unspecified outcome counts as no response": {
			spec: twoRetries, attempts: 1, result: attemptResult{}, outcome: raftcmd.OutcomeRetry, nextAttemptMs: now + 2000,
			text: "no answer",
		},
		"released": {
			spec: twoRetries, attempts: 3, result: releasedResult("gone"), outcome: raftcmd.OutcomeReleased, text: "gone",
		},
		"unknown function, 200": {
			attempts: 1, maxAttempts: 3, result: responded(200), outcome: raftcmd.OutcomeSucceeded, status: 200,
		},
		"unknown function, 500": {
			attempts: 1, maxAttempts: 3, result: responded(500), outcome: raftcmd.OutcomeDead, status: 500,
			text: "status 500 is not retried",
		},
		"unknown function, no response": {
			attempts: 1, maxAttempts: 3, result: noResponseResult("x"), outcome: raftcmd.OutcomeRetry,
			nextAttemptMs: now, text: "x",
		},
		"unknown function, last attempt": {
			attempts: 3, maxAttempts: 3, result: noResponseResult("x"), outcome: raftcmd.OutcomeDead, text: "x",
		},
	} {
		got := decideOutcome(now, retryPolicy{spec: tc.spec, attempts: tc.attempts, maxAttempts: tc.maxAttempts}, tc.result)
		want := raftcmd.Finish{Outcome: tc.outcome, Status: tc.status, NextAttemptUnixMs: tc.nextAttemptMs, Error: tc.text}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestRetryAfterPostponesCall(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	spec := specWithRetries([]int{2}, 503)
	for name, tc := range map[string]struct {
		status        uint32
		retryAfter    time.Duration
		expiresAtMs   int64
		outcome       raftcmd.Outcome
		nextAttemptMs int64
	}{
		"429": {
			status: 429, retryAfter: 7 * time.Second, outcome: raftcmd.OutcomePostponed, nextAttemptMs: now + 7000,
		},
		"503, also where it is listed": {
			status: 503, retryAfter: 7 * time.Second, outcome: raftcmd.OutcomePostponed, nextAttemptMs: now + 7000,
		},
		"at least a second": {
			status: 503, retryAfter: time.Millisecond, outcome: raftcmd.OutcomePostponed, nextAttemptMs: now + 1000,
		},
		"at most ten minutes": {
			status: 429, retryAfter: time.Hour, outcome: raftcmd.OutcomePostponed, nextAttemptMs: now + 600_000,
		},
		"408": {
			status: 408, retryAfter: 7 * time.Second, outcome: raftcmd.OutcomePostponed, nextAttemptMs: now + 7000,
		},
		"503 without Retry-After, with TimeoutRetries": {
			status: 503, outcome: raftcmd.OutcomeRetry, nextAttemptMs: now + 2000,
		},
		"non-busy status with Retry-After": {status: 500, retryAfter: time.Second, outcome: raftcmd.OutcomeDead},
		"beyond its maximum age": {
			status: 429, retryAfter: 7 * time.Second, expiresAtMs: now + 6999, outcome: raftcmd.OutcomeDead,
		},
		"just within its maximum age": {
			status: 429, retryAfter: 7 * time.Second, expiresAtMs: now + 7000, outcome: raftcmd.OutcomePostponed,
			nextAttemptMs: now + 7000,
		},
	} {
		f := decideOutcome(now, retryPolicy{spec: spec, attempts: 1, expiresAtMs: tc.expiresAtMs}, attemptResult{
			outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: tc.status, retryAfter: tc.retryAfter,
		})
		if f.Outcome != tc.outcome || f.NextAttemptUnixMs != tc.nextAttemptMs || f.Status != tc.status || f.Error == "" {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func TestRetryAfterExpiryBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	policy := retryPolicy{spec: specWithRetries([]int{2}), attempts: 1, expiresAtMs: 2999}
	if f := decideOutcome(1000, policy, noResponseResult("cut")); f.Outcome != raftcmd.OutcomeDead ||
		!strings.HasPrefix(f.Error, "expired") || !strings.Contains(f.Error, "cut") {
		t.Errorf("too late: %+v", f)
	}
	policy.expiresAtMs = 3000
	if f := decideOutcome(1000, policy, noResponseResult("cut")); f.Outcome != raftcmd.OutcomeRetry ||
		f.NextAttemptUnixMs != 3000 {
		t.Errorf("in time: %+v", f)
	}
}

func TestOnlyFinalResponseIsRetainedOnRequest(t *testing.T) {
	t.Parallel()
	for status, want := range map[uint32]bool{200: true, 202: true, 404: true, 500: false, 429: false} {
		for _, keep := range []bool{true, false} {
			policy := retryPolicy{spec: specWithRetries([]int{2}, 500), attempts: 1, retainResponse: keep}
			f := decideOutcome(0, policy, attemptResult{
				outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status, retryAfter: time.Second, response: []byte("x"),
			})
			if got := bytes.Equal(f.Response, []byte("x")); got != (want && keep) {
				t.Errorf("status %d, retention requested %v: retained %v", status, keep, got)
			}
		}
	}
}
