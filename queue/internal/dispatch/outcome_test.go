package dispatch

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func specification(delays []int, statuses ...int) *function.Specification {
	s := function.Default()
	s.Configuration.DefaultAsync = function.RetryConfiguration{HttpTimeout: 30, TimeoutRetries: delays, HttpStatusRetries: statuses}
	return &s
}

func TestHowAnAttemptEnds(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	two := specification([]int{2, 4}, 500, 202, 302)
	forms := specification([]int{2}, 503, 409)
	forms.Configuration.DefaultAsync.HttpStatusSuccess = []int{303, 409, 500}
	silent := specification([]int{2, 4}, 500, 202)
	silent.Configuration.DefaultAsync.NoCallback = true
	answered := func(status uint32) ending {
		return ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status}
	}
	for name, x := range map[string]struct {
		spec        *function.Specification
		attempts    uint32
		ending      ending
		outcome     raftcmd.Outcome
		status      uint32
		next        int64
		text        string
		maxAttempts uint32
	}{
		"200":                           {spec: two, attempts: 1, ending: answered(200), outcome: raftcmd.OutcomeSucceeded, status: 200},
		"204 on the last try":           {spec: two, attempts: 3, ending: answered(204), outcome: raftcmd.OutcomeSucceeded, status: 204},
		"304 is a success":              {spec: two, attempts: 1, ending: answered(304), outcome: raftcmd.OutcomeSucceeded, status: 304},
		"303 is no work done":           {spec: two, attempts: 1, ending: answered(303), outcome: raftcmd.OutcomeDead, status: 303, text: function.Undone("DefaultAsync", 303, "")},
		"a redirect says where to":      {spec: two, attempts: 1, ending: ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 307, text: "to /login"}, outcome: raftcmd.OutcomeDead, status: 307, text: "to /login"},
		"101":                           {spec: two, attempts: 1, ending: answered(101), outcome: raftcmd.OutcomeDead, status: 101, text: function.Undone("DefaultAsync", 101, "")},
		"named as done":                 {spec: forms, attempts: 1, ending: answered(303), outcome: raftcmd.OutcomeSucceeded, status: 303},
		"named as done and as retried":  {spec: forms, attempts: 1, ending: answered(409), outcome: raftcmd.OutcomeSucceeded, status: 409},
		"a callback that failed":        {spec: forms, attempts: 1, ending: ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: 500, called: true}, outcome: raftcmd.OutcomeDead, status: 500, text: "status 500 is not retried"},
		"202 awaits, even if listed":    {spec: two, attempts: 3, ending: answered(202), outcome: raftcmd.OutcomeAwaiting, status: 202},
		"202 without callbacks":         {spec: silent, attempts: 1, ending: answered(202), outcome: raftcmd.OutcomeSucceeded, status: 202},
		"500 without callbacks":         {spec: silent, attempts: 1, ending: answered(500), outcome: raftcmd.OutcomeRetry, status: 500, next: now + 2000, text: "status 500"},
		"listed below 400 is retried":   {spec: two, attempts: 1, ending: answered(302), outcome: raftcmd.OutcomeRetry, status: 302, next: now + 2000, text: "status 302"},
		"listed, first try":             {spec: two, attempts: 1, ending: answered(500), outcome: raftcmd.OutcomeRetry, status: 500, next: now + 2000, text: "status 500"},
		"listed, second try":            {spec: two, attempts: 2, ending: answered(500), outcome: raftcmd.OutcomeRetry, status: 500, next: now + 4000, text: "status 500"},
		"listed, last try":              {spec: two, attempts: 3, ending: answered(500), outcome: raftcmd.OutcomeDead, status: 500, text: "status 500"},
		"settings were shortened":       {spec: two, attempts: 9, ending: answered(500), outcome: raftcmd.OutcomeDead, status: 500, text: "status 500"},
		"not listed":                    {spec: two, attempts: 1, ending: answered(503), outcome: raftcmd.OutcomeDead, status: 503, text: "status 503 is not retried"},
		"no answer, nothing listed":     {spec: specification([]int{1}), attempts: 1, ending: noAnswer("cut"), outcome: raftcmd.OutcomeRetry, next: now + 1000, text: "cut"},
		"no answer, no word":            {spec: specification(nil), attempts: 1, ending: noAnswer(""), outcome: raftcmd.OutcomeDead, text: "no answer"},
		"unspecified counts as none":    {spec: two, attempts: 1, ending: ending{}, outcome: raftcmd.OutcomeRetry, next: now + 2000, text: "no answer"},
		"released":                      {spec: two, attempts: 3, ending: released("gone"), outcome: raftcmd.OutcomeReleased, text: "gone"},
		"unknown function, 200":         {attempts: 1, maxAttempts: 3, ending: answered(200), outcome: raftcmd.OutcomeSucceeded, status: 200},
		"unknown function, 500":         {attempts: 1, maxAttempts: 3, ending: answered(500), outcome: raftcmd.OutcomeDead, status: 500, text: "status 500 is not retried"},
		"unknown function, no answer":   {attempts: 1, maxAttempts: 3, ending: noAnswer("x"), outcome: raftcmd.OutcomeRetry, next: now, text: "x"},
		"unknown function, last answer": {attempts: 3, maxAttempts: 3, ending: noAnswer("x"), outcome: raftcmd.OutcomeDead, text: "x"},
	} {
		got := decide(now, policy{spec: x.spec, attempts: x.attempts, maxAttempts: x.maxAttempts}, x.ending)
		want := raftcmd.Finish{Outcome: x.outcome, Status: x.status, NextAttemptUnixMs: x.next, Error: x.text}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestAFunctionThatSaysLaterIsLeftAlone(t *testing.T) {
	t.Parallel()
	const now = 1_000_000
	spec := specification([]int{2}, 503)
	for name, x := range map[string]struct {
		status  uint32
		later   time.Duration
		expire  int64
		outcome raftcmd.Outcome
		next    int64
	}{
		"429":                          {status: 429, later: 7 * time.Second, outcome: raftcmd.OutcomePostponed, next: now + 7000},
		"503, also where it is listed": {status: 503, later: 7 * time.Second, outcome: raftcmd.OutcomePostponed, next: now + 7000},
		"at least a second":            {status: 503, later: time.Millisecond, outcome: raftcmd.OutcomePostponed, next: now + 1000},
		"at most ten minutes":          {status: 429, later: time.Hour, outcome: raftcmd.OutcomePostponed, next: now + 600_000},
		"408":                          {status: 408, later: 7 * time.Second, outcome: raftcmd.OutcomePostponed, next: now + 7000},
		"503 without Retry-After, with TimeoutRetries": {status: 503, outcome: raftcmd.OutcomeRetry, next: now + 2000},
		"another status with it":                       {status: 500, later: time.Second, outcome: raftcmd.OutcomeDead},
		"beyond its maximum age":                       {status: 429, later: 7 * time.Second, expire: now + 6999, outcome: raftcmd.OutcomeDead},
		"just within it":                               {status: 429, later: 7 * time.Second, expire: now + 7000, outcome: raftcmd.OutcomePostponed, next: now + 7000},
	} {
		f := decide(now, policy{spec: spec, attempts: 1, expire: x.expire}, ending{
			outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: x.status, later: x.later,
		})
		if f.Outcome != x.outcome || f.NextAttemptUnixMs != x.next || f.Status != x.status || f.Error == "" {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func TestARetryBeyondTheMaximumAgeIsTheEnd(t *testing.T) {
	t.Parallel()
	a := policy{spec: specification([]int{2}), attempts: 1, expire: 2999}
	if f := decide(1000, a, noAnswer("cut")); f.Outcome != raftcmd.OutcomeDead || !strings.HasPrefix(f.Error, "expired") || !strings.Contains(f.Error, "cut") {
		t.Errorf("too late: %+v", f)
	}
	a.expire = 3000
	if f := decide(1000, a, noAnswer("cut")); f.Outcome != raftcmd.OutcomeRetry || f.NextAttemptUnixMs != 3000 {
		t.Errorf("in time: %+v", f)
	}
}

func TestAnAnswerIsKeptWhenItWasAskedForAndIsTheLast(t *testing.T) {
	t.Parallel()
	for status, want := range map[uint32]bool{200: true, 202: true, 404: true, 500: false, 429: false} {
		for _, keep := range []bool{true, false} {
			a := policy{spec: specification([]int{2}, 500), attempts: 1, keep: keep}
			f := decide(0, a, ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status, later: time.Second, answer: []byte("x")})
			if got := bytes.Equal(f.Answer, []byte("x")); got != (want && keep) {
				t.Errorf("status %d, asked for %v: kept %v", status, keep, got)
			}
		}
	}
}
