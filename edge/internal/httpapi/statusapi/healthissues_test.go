package statusapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// fakeHealth is a health checker and a doctor.
type fakeHealth struct{}

func (fakeHealth) IssuesFor(_ context.Context, program string) ([]health.Issue, bool) {
	return []health.Issue{
		{Kind: health.Crashing, Function: "fibonacci", Text: "fibonacci crashes.", Remedy: program + " logs fibonacci"},
		{Kind: health.DeadLetters, Function: "a", DeadLetterCount: 1},
		{Kind: health.DeadLetters, Function: "b", DeadLetterCount: 1},
	}, true
}

func (fakeHealth) Summaries() map[string]statusview.FunctionSummary {
	return map[string]statusview.FunctionSummary{"fibonacci": {SleepsAtUnixMs: 7, DeadLetters: 2}}
}

func (fakeHealth) Diagnose(context.Context, string) []health.Check {
	return []health.Check{{Name: "security"}}
}

func TestRemediesNameTheCallersProgram(t *testing.T) {
	t.Parallel()
	fx := newDashboardFixture(t)
	fx.home.HealthChecker = fakeHealth{}
	const path = "/?troubles&program=slimfaas+-n+team"
	got := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", path).Body.String()
	for _, want := range []string{"slimfaas -n team logs fibonacci", "`slimfaas -n team dead-letters redrive NAME`"} {
		if !strings.Contains(got, want) {
			t.Errorf("GET %s = %s, want it to contain %q", path, got, want)
		}
	}
}

func TestHealthIssuesAreShownOnlyToOperatorsOnRequest(t *testing.T) {
	t.Parallel()
	fx := newDashboardFixture(t)
	fx.home.HealthChecker = fakeHealth{}
	response := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/?troubles").Body.String()
	if !strings.Contains(response, `"TroubleText":"fibonacci crashes."`) || !strings.Contains(response, `"Troubles":[{`) ||
		!strings.Contains(response, `"SleepsAt":7,"DeadLetters":2`) {
		t.Errorf("an operator gets %s", response)
	}
	fx.home.Doctor = fakeHealth{}
	const checksPath = "/?troubles&checks"
	response = apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", checksPath).Body.String()
	if !strings.Contains(response, `"Checks":[{"Name":"security"`) {
		t.Errorf("an operator who asks for the checks gets %s", response)
	}
	for caseName, body := range map[string]string{
		"no ?troubles": apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/").Body.String(),
		"an external caller": apitest.DoRequest(fx.API.InternalHandler(), apitest.ExternalPeer, "GET",
			"/?troubles").Body.String(),
		"a function": apitest.DoRequest(fx.API.InternalHandler(), apitest.InternalPeer, "GET",
			"/?troubles").Body.String(),
		"external, checks": apitest.DoRequest(fx.API.InternalHandler(), apitest.ExternalPeer, "GET",
			checksPath).Body.String(),
		"function, checks": apitest.DoRequest(fx.API.InternalHandler(), apitest.InternalPeer, "GET",
			checksPath).Body.String(),
		"public, checks": apitest.DoRequest(fx.API.PublicHandler(), apitest.LoopbackPeer, "GET",
			checksPath).Body.String(),
		"the public port": apitest.DoRequest(fx.API.PublicHandler(), apitest.LoopbackPeer, "GET",
			"/?troubles").Body.String(),
	} {
		if strings.Contains(body, "Trouble") || strings.Contains(body, "SleepsAt") || strings.Contains(body, "Checks") ||
			!strings.Contains(body, "fibonacci") {
			t.Errorf("%s gets %s", caseName, body)
		}
	}
}
