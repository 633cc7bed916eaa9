package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/health"
)

func TestHealthIssuesAreShownOnlyToOperatorsOnRequest(t *testing.T) {
	t.Parallel()
	b := setupDashboard(t)
	b.api.HealthIssues = func(context.Context) ([]health.Issue, bool) {
		return []health.Issue{{Kind: health.Crashing, Function: "fibonacci", Text: "fibonacci crashes."}}, true
	}
	response := doRequest(b.api.Internal(), loopbackPeer, "GET", "/?troubles").Body.String()
	if !strings.Contains(response, `"TroubleText":"fibonacci crashes."`) || !strings.Contains(response, `"Troubles":[{`) {
		t.Errorf("an operator gets %s", response)
	}
	for who, body := range map[string]string{
		"no ?troubles":        doRequest(b.api.Internal(), loopbackPeer, "GET", "/").Body.String(),
		"an external caller":  doRequest(b.api.Internal(), externalPeer, "GET", "/?troubles").Body.String(),
		"a function":          doRequest(b.api.Internal(), internalPeer, "GET", "/?troubles").Body.String(),
		"the public listener": doRequest(b.api.Public(), loopbackPeer, "GET", "/?troubles").Body.String(),
	} {
		if strings.Contains(body, "Trouble") || !strings.Contains(body, "fibonacci") {
			t.Errorf("%s gets %s", who, body)
		}
	}
}
