package agentclient

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxUsageBytes limits the size of a usage response.
const maxUsageBytes = 4 << 20

var _ orchestrator.Meter = (*Driver)(nil)

// Usage implements orchestrator.Meter. An agent of an earlier release lacks the route, which yields an empty
// Usage and no error.
func (d *Driver) Usage(ctx context.Context) (usage orchestrator.Usage, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, err := d.newRequest(ctx, http.MethodGet, wire.LocalPathUsage, nil)
	if err != nil {
		return usage, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return usage, fmt.Errorf("get replica usage: %w: %w", orchestrator.ErrUnreachable, err)
	}
	defer response.Body.Close() //nolint:errcheck // a body that was only read
	if response.StatusCode == http.StatusNotFound {
		return usage, nil
	}
	if response.StatusCode != http.StatusOK {
		return usage, fmt.Errorf("get replica usage: %w: status %d", orchestrator.ErrRefused, response.StatusCode)
	}
	var measured wire.LocalUsage
	if err := json.NewDecoder(io.LimitReader(response.Body, maxUsageBytes)).Decode(&measured); err != nil {
		return usage, fmt.Errorf("decode replica usage: %w: %w", orchestrator.ErrUnreachable, err)
	}
	usage = orchestrator.Usage{
		Replicas: make(map[string]orchestrator.Resources, len(measured.Replicas)), Own: resourcesFromWire(measured.Own),
	}
	for function, replicaUse := range measured.Replicas {
		usage.Replicas[function] = resourcesFromWire(replicaUse)
	}
	return usage, nil
}

func resourcesFromWire(from wire.LocalUse) orchestrator.Resources {
	return orchestrator.Resources{Memory: from.Memory, Cores: from.Cores, KeepsMemory: from.KeepsMemory}
}
