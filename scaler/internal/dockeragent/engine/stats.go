package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
)

// maxStatsBytes limits Docker's stats response for one container.
const maxStatsBytes = 1 << 20

// containerStats is the part of container.StatsResponse that the agent uses. Decoding all of it costs more.
type containerStats struct {
	Read time.Time `json:"read"`
	CPU  struct {
		Usage struct {
			TotalNanoseconds uint64 `json:"total_usage"`
		} `json:"cpu_usage"`
	} `json:"cpu_stats"`
	Memory struct {
		Usage uint64 `json:"usage"`
		Stats struct {
			InactiveFileV1 uint64 `json:"total_inactive_file"`
			InactiveFileV2 uint64 `json:"inactive_file"`
		} `json:"stats"`
	} `json:"memory_stats"`
}

// ReadStats returns a container's resource usage. Docker 20.10 takes up to a second to respond.
func (e *Client) ReadStats(ctx context.Context, id string) (agentapi.Reading, error) {
	response, err := e.API().ContainerStats(ctx, id, client.ContainerStatsOptions{})
	if err != nil {
		return agentapi.Reading{}, fmt.Errorf("getting stats of container %s: %w", ShortID(id), err)
	}
	defer response.Body.Close()
	var stats containerStats
	body := io.LimitReader(response.Body, maxStatsBytes)
	if err := json.NewDecoder(body).Decode(&stats); err != nil {
		return agentapi.Reading{}, fmt.Errorf("decoding stats of container %s: %w", ShortID(id), err)
	}
	_, _ = io.Copy(io.Discard, body) // the connection is reused only after the end of the body
	return agentapi.Reading{
		At:        stats.Read,
		Memory:    stats.workingSetBytes(),
		Processor: time.Duration(stats.CPU.Usage.TotalNanoseconds),
	}, nil
}

// workingSetBytes returns the memory that `docker stats` shows, which excludes the inactive page cache.
// cgroups v1 and v2 use different names for that cache.
func (s *containerStats) workingSetBytes() int64 {
	m := &s.Memory
	if inactiveCacheBytes := cmp.Or(m.Stats.InactiveFileV1, m.Stats.InactiveFileV2); inactiveCacheBytes < m.Usage {
		return int64(m.Usage - inactiveCacheBytes)
	}
	return int64(m.Usage)
}
