package dockeragent

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"
)

// PublishedPorts returns the TCP ports of this process's own container that are reachable at the host's
// 127.0.0.1, each in the form host:container, such as 30021:5000. Outside a container there are none.
func (d *Driver) PublishedPorts(ctx context.Context) (mappings []string, err error) {
	ownContainer, err := d.engine.InspectSelf(ctx)
	if ownContainer == nil {
		return nil, err
	}
	for port, bindings := range ownContainer.NetworkSettings.Ports {
		for _, b := range bindings {
			isOnLoopback := !b.HostIP.IsValid() || (b.HostIP.Is4() && (b.HostIP.IsLoopback() || b.HostIP.IsUnspecified()))
			if isOnLoopback && port.Proto() == network.TCP {
				mappings = append(mappings, fmt.Sprintf("%s:%d", b.HostPort, port.Num()))
			}
		}
	}
	slices.Sort(mappings)
	return mappings, nil
}
