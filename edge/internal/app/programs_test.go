package app_test

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

func TestNonBrowserAgentsSettingMustNotMatchBrowsers(t *testing.T) {
	t.Parallel()
	for value, valid := range map[string]bool{
		"billing/, reports": true, "Mozilla/5.0 (compatible; billing/1.0)": true,
		"Mozilla/": false, "billing,chrome": false, "Mozilla/5.0 (X11; billing)": false,
	} {
		_, err := settings.Load("EDGE_", &app.Access{}, []string{"EDGE_PROGRAM_USER_AGENTS=" + value})
		if (err == nil) != valid || err != nil && !strings.Contains(err.Error(), "EDGE_PROGRAM_USER_AGENTS") {
			t.Errorf("%q: got %v, want valid = %v", value, err, valid)
		}
	}
}
