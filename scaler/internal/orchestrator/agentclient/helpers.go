package agentclient

import (
	"context"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ orchestrator.HelperRunner = (*Driver)(nil)

// HelperWarnings implements orchestrator.HelperRunner.
func (d *Driver) HelperWarnings(ctx context.Context) (map[string]string, error) {
	var status wire.LocalStatus
	err := d.callJSON(ctx, http.MethodGet, wire.LocalPathStatus, nil, &status)
	warnings := map[string]string{}
	for _, c := range status.Components {
		if c.Warning != "" && !c.Removed {
			warnings[strings.TrimPrefix(c.Name, wire.LocalHelperPrefix)] = c.Warning
		}
	}
	return warnings, err
}
