package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// The engine's client rejects a whole response for one value that engines before version 29 report: a range as the key
// of a port, or a gateway with a prefix length. After such an error, the functions in this file repeat the request,
// and decode the response themselves.

// mayBeDecodingError reports whether err is neither a failure to reach the engine nor an error that the engine has
// returned. The client's decoding errors have no type.
func mayBeDecodingError(err error) bool {
	return err != nil && !client.IsErrConnectionFailed(err) && errors.Is(errdefs.Resolve(err), errdefs.ErrUnknown)
}

// getJSON decodes the response to a GET request for path, which includes the API version.
func (e *Client) getJSON(ctx context.Context, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+client.DummyHost+path, nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return e.API().Dialer()(ctx) },
		DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the engine responded with %s", response.Status)
	}
	return json.NewDecoder(response.Body).Decode(into)
}

func (e *Client) versionedPath(path string) string { return "/v" + e.API().ClientVersion() + path }

func (e *Client) inspectLeniently(ctx context.Context, id string) (inspected container.InspectResponse, err error) {
	var encoded json.RawMessage
	if err := e.getJSON(ctx, e.versionedPath("/containers/"+url.PathEscape(id)+"/json"), &encoded); err != nil {
		return inspected, err
	}
	err = decodeContainer(encoded, &inspected)
	return inspected, err
}

// listLeniently lists containers. Of one that cannot be decoded, it returns only what identifies it.
func (e *Client) listLeniently(ctx context.Context, filters client.Filters) ([]container.Summary, error) {
	encodedFilters, err := json.Marshal(filters)
	if err != nil {
		return nil, err
	}
	query := url.Values{"all": {"1"}, "filters": {string(encodedFilters)}}
	var items []json.RawMessage
	if err := e.getJSON(ctx, e.versionedPath("/containers/json?"+query.Encode()), &items); err != nil {
		return nil, err
	}
	list := make([]container.Summary, len(items))
	for i, item := range items {
		if decodeContainer(item, &list[i]) == nil {
			continue
		}
		var identity struct {
			ID     string
			Names  []string
			Labels map[string]string
			State  container.ContainerState
		}
		if err := json.Unmarshal(item, &identity); err != nil {
			return nil, err
		}
		list[i] = container.Summary{
			ID:     identity.ID,
			Names:  identity.Names,
			Labels: identity.Labels,
			State:  identity.State,
		}
	}
	return list, nil
}

// decodeContainer decodes a container of an inspection or a listing, with its ranges expanded and its gateways as plain
// addresses.
func decodeContainer(encoded []byte, into any) error {
	var fields map[string]any
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber() // limits and durations need all 64 bits
	if err := decoder.Decode(&fields); err != nil {
		return err
	}
	expandPortRanges(objectAt(fields, "Config", "ExposedPorts"))
	expandPortRanges(objectAt(fields, "HostConfig", "PortBindings"))
	expandPortRanges(objectAt(fields, "NetworkSettings", "Ports"))
	networks := objectAt(fields, "NetworkSettings", "Networks")
	for name := range networks {
		endpoint := objectAt(networks, name)
		for _, key := range []string{"Gateway", "IPv6Gateway"} {
			if gateway, ok := endpoint[key].(string); ok {
				endpoint[key], _, _ = strings.Cut(gateway, "/")
			}
		}
	}
	normalized, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return json.Unmarshal(normalized, into)
}

// objectAt returns the JSON object that the keys lead to, or nil.
func objectAt(object map[string]any, keys ...string) map[string]any {
	for _, key := range keys {
		object, _ = object[key].(map[string]any)
	}
	return object
}

// expandPortRanges replaces each key such as "21000-21010/tcp" with those of its ports.
func expandPortRanges(byPort map[string]any) {
	for key, value := range byPort {
		ports, err := network.ParsePortRange(key)
		if err != nil || !strings.Contains(key, "-") {
			continue
		}
		delete(byPort, key)
		for port := range ports.All() {
			if byPort[port.String()] == nil {
				byPort[port.String()] = value
			}
		}
	}
}
