package dispatch

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// specWithRetries returns function settings with the given retry delays in seconds and the statuses to retry.
func specWithRetries(delays []int, statuses ...int) *function.Specification {
	s := function.Default()
	s.Configuration.DefaultAsync = function.RetryConfiguration{
		HttpTimeout:       30,
		TimeoutRetries:    delays,
		HttpStatusRetries: statuses,
	}
	return &s
}

// In the protocol, TRY_OUTCOME_ANSWERED means that the attempt got an HTTP response. OutcomeDead makes the
// call a dead letter, and OutcomeReleased returns it to its queue without counting the attempt. The argument
// of noResponseResult and releasedResult is an arbitrary error text. Times are Unix milliseconds.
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
		// spec is nil if the function is unknown.
		spec *function.Specification
		// attempts counts the attempts so far, including the one that produced result.
		attempts          uint32
		result            attemptResult
		wantOutcome       raftcmd.Outcome
		wantStatus        uint32
		wantNextAttemptMs int64
		wantError         string
		// maxAttempts is the limit that applies if spec is nil.
		maxAttempts uint32
	}{
		"200": {
			spec: twoRetries, attempts: 1, result: responded(200), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 200,
		},
		"204 on the last attempt": {
			spec: twoRetries, attempts: 3, result: responded(204), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 204,
		},
		"304 is a success": {
			spec: twoRetries, attempts: 1, result: responded(304), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 304,
		},
		"303 is a failure": {
			spec: twoRetries, attempts: 1, result: responded(303), wantOutcome: raftcmd.OutcomeDead, wantStatus: 303,
			wantError: function.ExplainUnsuccessfulStatus("DefaultAsync", 303, ""),
		},
		"a redirect keeps the edge's reason": {
			spec: twoRetries, attempts: 1, result: attemptResult{
				outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED,
				status:  307,
				reason:  "to /login",
			}, wantOutcome: raftcmd.OutcomeDead, wantStatus: 307, wantError: "to /login",
		},
		"101": {
			spec: twoRetries, attempts: 1, result: responded(101), wantOutcome: raftcmd.OutcomeDead, wantStatus: 101,
			wantError: function.ExplainUnsuccessfulStatus("DefaultAsync", 101, ""),
		},
		"configured as success": {
			spec: customSuccess, attempts: 1, result: responded(303), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 303,
		},
		"configured as both success and retry": {
			spec: customSuccess, attempts: 1, result: responded(409), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 409,
		},
		"a callback that failed": {
			spec: customSuccess, attempts: 1, result: attemptResult{
				outcome:      wire.TryOutcome_TRY_OUTCOME_ANSWERED,
				status:       500,
				fromCallback: true,
			}, wantOutcome: raftcmd.OutcomeDead, wantStatus: 500, wantError: "status 500 is not retried",
		},
		"202 awaits a callback, even if configured as retryable": {
			spec: twoRetries, attempts: 3, result: responded(202), wantOutcome: raftcmd.OutcomeAwaitingCallback, wantStatus: 202,
		},
		"202 without callbacks": {
			spec: noCallback, attempts: 1, result: responded(202), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 202,
		},
		"500 without callbacks": {
			spec: noCallback, attempts: 1, result: responded(500), wantOutcome: raftcmd.OutcomeRetry, wantStatus: 500,
			wantNextAttemptMs: now + 2000, wantError: "status 500",
		},
		"retryable status below 400": {
			spec: twoRetries, attempts: 1, result: responded(302), wantOutcome: raftcmd.OutcomeRetry, wantStatus: 302,
			wantNextAttemptMs: now + 2000, wantError: "status 302",
		},
		"retryable status, first attempt": {
			spec: twoRetries, attempts: 1, result: responded(500), wantOutcome: raftcmd.OutcomeRetry, wantStatus: 500,
			wantNextAttemptMs: now + 2000, wantError: "status 500",
		},
		"retryable status, second attempt": {
			spec: twoRetries, attempts: 2, result: responded(500), wantOutcome: raftcmd.OutcomeRetry, wantStatus: 500,
			wantNextAttemptMs: now + 4000, wantError: "status 500",
		},
		"retryable status, last attempt": {
			spec: twoRetries, attempts: 3, result: responded(500), wantOutcome: raftcmd.OutcomeDead, wantStatus: 500,
			wantError: "status 500",
		},
		"retries were reduced in the settings": {
			spec: twoRetries, attempts: 9, result: responded(500), wantOutcome: raftcmd.OutcomeDead, wantStatus: 500,
			wantError: "status 500",
		},
		"status that is not retryable": {
			spec: twoRetries, attempts: 1, result: responded(503), wantOutcome: raftcmd.OutcomeDead, wantStatus: 503,
			wantError: "status 503 is not retried",
		},
		"no response is retried without any retryable status": {
			spec: specWithRetries([]int{1}), attempts: 1, result: noResponseResult("cut"), wantOutcome: raftcmd.OutcomeRetry,
			wantNextAttemptMs: now + 1000, wantError: "cut",
		},
		"no response and no reason": {
			spec: specWithRetries(nil), attempts: 1, result: noResponseResult(""), wantOutcome: raftcmd.OutcomeDead,
			wantError: "no response",
		},
		"unspecified outcome counts as no response": {
			spec: twoRetries, attempts: 1, result: attemptResult{}, wantOutcome: raftcmd.OutcomeRetry,
			wantNextAttemptMs: now + 2000,
			wantError:         "no response",
		},
		"request never sent": {
			spec: twoRetries, attempts: 3, result: releasedResult("gone"), wantOutcome: raftcmd.OutcomeReleased,
			wantError: "gone",
		},
		"unknown function, 200": {
			attempts: 1, maxAttempts: 3, result: responded(200), wantOutcome: raftcmd.OutcomeSucceeded, wantStatus: 200,
		},
		"unknown function, 500": {
			attempts: 1, maxAttempts: 3, result: responded(500), wantOutcome: raftcmd.OutcomeRetry, wantStatus: 500,
			wantNextAttemptMs: now, wantError: "status 500",
		},
		"unknown function, no response": {
			attempts: 1, maxAttempts: 3, result: noResponseResult("x"), wantOutcome: raftcmd.OutcomeRetry,
			wantNextAttemptMs: now, wantError: "x",
		},
		"unknown function, last attempt": {
			attempts: 3, maxAttempts: 3, result: noResponseResult("x"), wantOutcome: raftcmd.OutcomeDead, wantError: "x",
		},
	} {
		got := decideOutcome(now, retryPolicy{
			spec:         tc.spec,
			attemptCount: tc.attempts,
			maxAttempts:  tc.maxAttempts,
		}, tc.result)
		want := raftcmd.Finish{
			Outcome:           tc.wantOutcome,
			Status:            tc.wantStatus,
			NextAttemptUnixMs: tc.wantNextAttemptMs,
			Error:             tc.wantError,
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: decideOutcome() = %+v, want %+v", name, got, want)
		}
	}
}

// With a "busy" status (408, 423, 425, 429 or 503), a function asks to be called later. Postponing the call,
// unlike retrying it, does not count the attempt.
func TestRetryAfterPostponesCall(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	spec := specWithRetries([]int{2}, 503)
	for name, tc := range map[string]struct {
		status            uint32
		retryAfter        time.Duration
		expiresAtMs       int64
		wantOutcome       raftcmd.Outcome
		wantNextAttemptMs int64
	}{
		"429": {
			status: 429, retryAfter: 7 * time.Second, wantOutcome: raftcmd.OutcomePostponed, wantNextAttemptMs: now + 7000,
		},
		"503, even if configured as retryable": {
			status: 503, retryAfter: 7 * time.Second, wantOutcome: raftcmd.OutcomePostponed, wantNextAttemptMs: now + 7000,
		},
		"at least a second": {
			status: 503, retryAfter: time.Millisecond, wantOutcome: raftcmd.OutcomePostponed, wantNextAttemptMs: now + 1000,
		},
		"at most ten minutes": {
			status: 429, retryAfter: time.Hour, wantOutcome: raftcmd.OutcomePostponed, wantNextAttemptMs: now + 600_000,
		},
		"408": {
			status: 408, retryAfter: 7 * time.Second, wantOutcome: raftcmd.OutcomePostponed, wantNextAttemptMs: now + 7000,
		},
		"503 without Retry-After, with TimeoutRetries": {
			status: 503, wantOutcome: raftcmd.OutcomeRetry, wantNextAttemptMs: now + 2000,
		},
		"non-busy status with Retry-After": {status: 500, retryAfter: time.Second, wantOutcome: raftcmd.OutcomeDead},
		"beyond its maximum age": {
			status: 429, retryAfter: 7 * time.Second, expiresAtMs: now + 6999, wantOutcome: raftcmd.OutcomeDead,
		},
		"just within its maximum age": {
			status: 429, retryAfter: 7 * time.Second, expiresAtMs: now + 7000, wantOutcome: raftcmd.OutcomePostponed,
			wantNextAttemptMs: now + 7000,
		},
	} {
		f := decideOutcome(now, retryPolicy{spec: spec, attemptCount: 1, expiresAtMs: tc.expiresAtMs}, attemptResult{
			outcome:    wire.TryOutcome_TRY_OUTCOME_ANSWERED,
			status:     tc.status,
			retryAfter: tc.retryAfter,
		})
		if f.Outcome != tc.wantOutcome {
			t.Errorf("%s: Outcome = %v, want %v", name, f.Outcome, tc.wantOutcome)
		}
		if f.NextAttemptUnixMs != tc.wantNextAttemptMs {
			t.Errorf("%s: NextAttemptUnixMs = %d, want %d", name, f.NextAttemptUnixMs, tc.wantNextAttemptMs)
		}
		if f.Status != tc.status {
			t.Errorf("%s: Status = %d, want %d", name, f.Status, tc.status)
		}
		if f.Error == "" {
			t.Errorf("%s: Error is empty, want the reason for the failure", name)
		}
	}
}

func TestCallWhoseRetryWouldStartAfterExpiryBecomesDeadLetter(t *testing.T) {
	t.Parallel()
	policy := retryPolicy{spec: specWithRetries([]int{2}), attemptCount: 1, expiresAtMs: 2999}
	late := decideOutcome(1000, policy, noResponseResult("cut"))
	if late.Outcome != raftcmd.OutcomeDead {
		t.Errorf("retry after the expiry: Outcome = %v, want %v", late.Outcome, raftcmd.OutcomeDead)
	}
	if want := "expired"; !strings.HasPrefix(late.Error, want) {
		t.Errorf("retry after the expiry: Error = %q, want the prefix %q", late.Error, want)
	}
	if want := "cut"; !strings.Contains(late.Error, want) {
		t.Errorf("retry after the expiry: Error = %q, want it to contain %q", late.Error, want)
	}
	policy.expiresAtMs = 3000
	inTime := decideOutcome(1000, policy, noResponseResult("cut"))
	if inTime.Outcome != raftcmd.OutcomeRetry {
		t.Errorf("retry just in time: Outcome = %v, want %v", inTime.Outcome, raftcmd.OutcomeRetry)
	}
	if inTime.NextAttemptUnixMs != 3000 {
		t.Errorf("retry just in time: NextAttemptUnixMs = %d, want 3000", inTime.NextAttemptUnixMs)
	}
}

// A response is final unless it leads to another attempt: here, 500 is retried and 429 postpones the call.
func TestResponseIsRetainedOnlyIfFinalAndCallerAskedForIt(t *testing.T) {
	t.Parallel()
	for status, isFinal := range map[uint32]bool{200: true, 202: true, 404: true, 500: false, 429: false} {
		for _, retainResponse := range []bool{true, false} {
			policy := retryPolicy{spec: specWithRetries([]int{2}, 500), attemptCount: 1, retainResponse: retainResponse}
			f := decideOutcome(0, policy, attemptResult{
				outcome:    wire.TryOutcome_TRY_OUTCOME_ANSWERED,
				status:     status,
				retryAfter: time.Second,
				response:   []byte("x"),
			})
			wantsExcerpt := status == 404 && !retainResponse // for the dead letter, not for the caller
			if f.IsExcerpt != wantsExcerpt {
				t.Errorf("status %d, retention requested %t: IsExcerpt = %t, want %t",
					status, retainResponse, f.IsExcerpt, wantsExcerpt)
			}
			want := wantsExcerpt || (isFinal && retainResponse)
			if got := bytes.Equal(f.Response, []byte("x")); got != want {
				t.Errorf("status %d, retention requested %t: retained = %t, want %t", status, retainResponse, got, want)
			}
		}
	}
}

func TestRetriesOfWebhook(t *testing.T) {
	t.Parallel()
	attributes, _ := proto.Marshal(&wire.CallAttributes{Path: "/hooks", IsWebhook: true})
	call := &fsm.Call{Attributes: string(attributes), MaxAttempts: 4}
	decide := func(spec *function.Specification, attempts, status uint32) raftcmd.Finish {
		policy := retryPolicy{
			spec:          spec,
			attemptCount:  attempts,
			maxAttempts:   AttemptLimit(call, spec),
			furtherDelays: furtherRetries(call, spec),
		}
		return decideOutcome(0, policy, attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status})
	}
	spec := new(function.Default())
	var delays []string
	for attempts := uint32(1); decide(spec, attempts, 500).Outcome == raftcmd.OutcomeRetry; attempts++ {
		delays = append(delays, (time.Duration(decide(spec, attempts, 500).NextAttemptUnixMs) * time.Millisecond).String())
	}
	if got, want := strings.Join(delays, " "), "2s 4s 8s 1m0s 10m0s 1h0m0s 6h0m0s 24h0m0s"; got != want {
		t.Errorf("delays = %s, want %s", got, want)
	}
	for status, want := range map[uint32]raftcmd.Outcome{503: raftcmd.OutcomePostponed, 400: raftcmd.OutcomeDead} {
		if got := decide(spec, 1, status).Outcome; got != want {
			t.Errorf("outcome of status %d = %v, want %v", status, got, want)
		}
	}
	if got := decide(nil, 5, 500).Outcome; got != raftcmd.OutcomeRetry {
		t.Errorf("outcome of the fifth failure while the function is missing = %v, want a retry", got)
	}
	spec.Configuration.DefaultAsync.OwnTimeouts = true
	if got := decide(spec, 4, 500).Outcome; got != raftcmd.OutcomeDead {
		t.Errorf("outcome of the fourth failure with TimeoutRetries [2, 4, 8] = %v, want a dead letter", got)
	}
}
