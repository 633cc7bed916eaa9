package agentclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxUsageBytes limits the size of a usage response.
const maxUsageBytes = 4 << 20

var _ orchestrator.Meter = (*Driver)(nil)

// Usage implements orchestrator.Meter. It asks the agent for their memory and CPU usage.
func (d *Driver) Usage(ctx context.Context) (usage orchestrator.Usage, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := d.newRequest(ctx, http.MethodGet, wire.LocalPathUsage, nil)
	if err != nil {
		return usage, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return usage, fmt.Errorf("get replica usage: %w: %w", orchestrator.ErrUnreachable, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return usage, fmt.Errorf("get replica usage: %w: status %d", orchestrator.ErrRefused, response.StatusCode)
	}
	var measured wire.LocalUsage
	if err := json.NewDecoder(io.LimitReader(response.Body, maxUsageBytes)).Decode(&measured); err != nil {
		return usage, fmt.Errorf("decode replica usage: %w: %w", orchestrator.ErrUnreachable, err)
	}
	usage = orchestrator.Usage{
		PerReplica:    make(map[string]orchestrator.Resources, len(measured.Replicas)),
		SlimFaasTotal: resourcesFromWire(measured.Own),
	}
	for function, perReplica := range measured.Replicas {
		usage.PerReplica[function] = resourcesFromWire(perReplica)
	}
	return usage, nil
}

func resourcesFromWire(wireUsage wire.LocalResources) orchestrator.Resources {
	return orchestrator.Resources{
		MemoryBytes:              wireUsage.Memory,
		Cores:                    wireUsage.Cores,
		RetainsMemoryWhileAsleep: wireUsage.KeepsMemory,
	}
}

var _ orchestrator.CPUMeter = (*Driver)(nil)

// CPUTime implements orchestrator.CPUMeter.
func (d *Driver) CPUTime(ctx context.Context, function, incarnationID string) (orchestrator.CPUTime, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	query := url.Values{"function": {function}, "instance": {incarnationID}}
	request, err := d.newRequest(ctx, http.MethodGet, wire.LocalPathCPUTime+"?"+query.Encode(), nil)
	if err != nil {
		return orchestrator.CPUTime{}, err
	}
	response, err := d.client.Do(request)
	if err != nil {
		return orchestrator.CPUTime{}, orchestrator.ErrUnreachable
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusNotImplemented {
		return orchestrator.CPUTime{}, errors.ErrUnsupported
	}
	var reading wire.LocalCPUTime
	if err := json.NewDecoder(io.LimitReader(response.Body, maxUsageBytes)).Decode(&reading); err != nil {
		return orchestrator.CPUTime{}, fmt.Errorf("decode CPU time: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		return orchestrator.CPUTime{}, errors.New(reading.Error)
	}
	return orchestrator.CPUTime{At: reading.At, Used: reading.Used}, nil
}
