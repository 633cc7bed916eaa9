package engine

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// NetworkCache remembers the engine's networks, so that checking a stopped container usually takes no request.
type NetworkCache struct {
	mu   sync.Mutex // held while listing, so that an outdated list cannot outlive a reset
	list []listedNetwork
}

type listedNetwork struct{ ID, Name string }

func (e *Client) listNetworks(ctx context.Context) (list []listedNetwork, err error) {
	result, err := e.API().NetworkList(ctx, client.NetworkListOptions{})
	if mayBeDecodingError(err) {
		err = e.getJSON(ctx, e.versionedPath("/networks"), &list)
		return list, err
	}
	for i := range result.Items {
		list = append(list, listedNetwork{ID: result.Items[i].ID, Name: result.Items[i].Name})
	}
	return list, err
}

// Reset forgets the networks.
func (c *NetworkCache) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = nil
}

// CurrentID returns knownID if that network still exists, or else the ID of the network that has its name, or "".
func (c *NetworkCache) CurrentID(ctx context.Context, e *Client, name, knownID string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isKnown := func(n listedNetwork) bool { return n.ID == knownID }
	if !slices.ContainsFunc(c.list, isKnown) {
		list, err := e.listNetworks(ctx)
		if err != nil {
			return "", fmt.Errorf("listing the networks: %w", err)
		}
		c.list = list
	}
	if slices.ContainsFunc(c.list, isKnown) {
		return knownID, nil
	}
	if i := slices.IndexFunc(c.list, func(n listedNetwork) bool { return n.Name == name }); i >= 0 {
		return c.list[i].ID, nil
	}
	return "", nil
}

// ConnectLike connects a container to a network with the settings that the user gave the endpoint old.
func (e *Client) ConnectLike(ctx context.Context, containerID, networkID string, old *network.EndpointSettings) error {
	endpoint := configuredEndpoint(old)
	endpoint.NetworkID = networkID
	options := client.NetworkConnectOptions{Container: containerID, EndpointConfig: endpoint}
	_, err := e.API().NetworkConnect(ctx, networkID, options)
	return err
}

// configuredEndpoint returns the settings that the user gave the endpoint of a stopped container.
func configuredEndpoint(old *network.EndpointSettings) *network.EndpointSettings {
	return &network.EndpointSettings{
		Aliases:    old.Aliases,
		IPAMConfig: old.IPAMConfig,
		Links:      old.Links,
		DriverOpts: old.DriverOpts,
		GwPriority: old.GwPriority,
		MacAddress: old.MacAddress,
	}
}

// Networks returns the engine's networks by name.
func (e *Client) Networks(ctx context.Context) (map[string]*network.Network, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	list, err := e.API().NetworkList(ctx, client.NetworkListOptions{})
	if err != nil {
		return nil, fmt.Errorf("listing the networks: %w", err)
	}
	byName := map[string]*network.Network{}
	for i := range list.Items {
		byName[list.Items[i].Name] = &list.Items[i].Network
	}
	return byName, nil
}

// RecreateNetwork creates a network with the name, addresses, options and labels of one that is gone.
func (e *Client) RecreateNetwork(ctx context.Context, old *network.Network) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	options := client.NetworkCreateOptions{
		Driver:     old.Driver,
		EnableIPv6: &old.EnableIPv6,
		IPAM:       &old.IPAM,
		Internal:   old.Internal,
		Attachable: old.Attachable,
		Options:    old.Options,
		Labels:     old.Labels,
	}
	if old.EnableIPv6 && !slices.ContainsFunc(old.IPAM.Config, isIPv4Range) { // old engines do not report EnableIPv4
		options.EnableIPv4 = new(false)
	}
	_, err := e.API().NetworkCreate(ctx, old.Name, options)
	return err
}

func isIPv4Range(c network.IPAMConfig) bool { return c.Subnet.Addr().Is4() }

// InspectNetworkOwner returns the container whose network c borrows, or nil if there is none or it is gone.
func (e *Client) InspectNetworkOwner(
	ctx context.Context, c *container.InspectResponse,
) (*container.InspectResponse, error) {
	if !c.HostConfig.NetworkMode.IsContainer() {
		return nil, nil
	}
	return e.InspectContainer(ctx, c.HostConfig.NetworkMode.ConnectedContainer())
}

// AddressesOnNetworks returns a container's addresses on networks, in their order; nil means all its networks.
// isAttached reports whether it is attached to any of them.
func AddressesOnNetworks(c *container.InspectResponse, networks []string) (addresses []string, isAttached bool) {
	attached := c.NetworkSettings.Networks
	if networks == nil {
		networks = slices.Sorted(maps.Keys(attached))
	}
	for _, name := range networks {
		endpoint := attached[name]
		if endpoint == nil || name == "host" || name == "none" {
			continue
		}
		isAttached = true
		// A network may be IPv4-only or IPv6-only.
		for _, ip := range []netip.Addr{endpoint.IPAddress, endpoint.GlobalIPv6Address} {
			if ip.IsValid() {
				addresses = append(addresses, ip.String())
			}
		}
	}
	return addresses, isAttached
}
