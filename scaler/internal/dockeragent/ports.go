package dockeragent

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"
)

// Published returns the TCP ports of the agent's container that are reachable at the host's 127.0.0.1, each
// in the form host:container, such as 30021:5000. Outside a container there are none.
func (d *Driver) Published(ctx context.Context) (all []string, err error) {
	self, err := d.engine.inspectSelf(ctx)
	if self == nil {
		return nil, err
	}
	for port, bindings := range self.NetworkSettings.Ports {
		for _, b := range bindings {
			local := !b.HostIP.IsValid() || b.HostIP.Is4() && (b.HostIP.IsLoopback() || b.HostIP.IsUnspecified())
			if local && port.Proto() == network.TCP {
				all = append(all, fmt.Sprintf("%s:%d", b.HostPort, port.Num()))
			}
		}
	}
	slices.Sort(all)
	return all, nil
}
