package httpapi_test

import (
	"context"
	"strings"
	"testing"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
)

func TestOnlyOperatorsWhoAskAreToldOfTroubles(t *testing.T) {
	t.Parallel()
	b := setupFront(t)
	b.api.Troubles = func(context.Context) ([]health.Trouble, bool) {
		return []health.Trouble{{Kind: health.Crashing, Function: "fibonacci", Text: "fibonacci crashes."}}, true
	}
	told := do(b.api.Internal(), loopback, "GET", "/?troubles").Body.String()
	if !strings.Contains(told, `"TroubleText":"fibonacci crashes."`) || !strings.Contains(told, `"Troubles":[{`) {
		t.Errorf("an operator gets %s", told)
	}
	for who, body := range map[string]string{
		"who does not ask":    do(b.api.Internal(), loopback, "GET", "/").Body.String(),
		"a stranger":          do(b.api.Internal(), outsider, "GET", "/?troubles").Body.String(),
		"a function":          do(b.api.Internal(), insider, "GET", "/?troubles").Body.String(),
		"the public listener": do(b.api.Public(), loopback, "GET", "/?troubles").Body.String(),
	} {
		if strings.Contains(body, "Trouble") || !strings.Contains(body, "fibonacci") {
			t.Errorf("%s gets %s", who, body)
		}
	}
}
