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

// maxUsage is the largest measurement, in bytes.
const maxUsage = 4 << 20

var _ orchestrator.Meter = (*Driver)(nil)

// Usage implements orchestrator.Meter. A supervisor of an earlier release knows nothing, which is no error.
func (d *Driver) Usage(ctx context.Context) (usage orchestrator.Usage, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, err := d.request(ctx, http.MethodGet, wire.LocalPathUsage, nil)
	if err != nil {
		return usage, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return usage, fmt.Errorf("ask what replicas use: %w: %w", orchestrator.ErrUnreachable, err)
	}
	defer response.Body.Close() //nolint:errcheck // a body that was only read
	if response.StatusCode == http.StatusNotFound {
		return usage, nil
	}
	if response.StatusCode != http.StatusOK {
		return usage, fmt.Errorf("ask what replicas use: %w: status %d", orchestrator.ErrRefused, response.StatusCode)
	}
	var told wire.LocalUsage
	if err := json.NewDecoder(io.LimitReader(response.Body, maxUsage)).Decode(&told); err != nil {
		return usage, fmt.Errorf("read what replicas use: %w: %w", orchestrator.ErrUnreachable, err)
	}
	usage = orchestrator.Usage{Replicas: make(map[string]orchestrator.Use, len(told.Replicas)), Own: use(told.Own)}
	for function, one := range told.Replicas {
		usage.Replicas[function] = use(one)
	}
	return usage, nil
}

func use(from wire.LocalUse) orchestrator.Use {
	return orchestrator.Use{Memory: from.Memory, Cores: from.Cores, KeepsMemory: from.KeepsMemory}
}
