package supervisor

import (
	"slices"
	"testing"
)

func TestFindBackends(t *testing.T) {
	t.Parallel()
	const serverPort, storePort, webPort, detachedPort = 6380, 5432, 8080, 7001
	processes := []processSockets{
		{}, // a consumer between two tasks, or a script
		{peerPorts: []int{serverPort}},
		{listenPorts: []int{webPort}},
		{mayListenElsewhere: true},
		{listenPorts: []int{storePort}, peerPorts: []int{serverPort}},
	}
	for name, c := range map[string]struct {
		backendPorts []int
		want         []bool
	}{
		"no backend":         {nil, []bool{false, false, true, true, false}},
		"the last process":   {[]int{storePort}, []bool{false, false, true, true, true}},
		"a detached backend": {[]int{detachedPort}, []bool{true, false, true, true, false}},
	} {
		if got := findBackends(processes, []int{serverPort}, c.backendPorts); !slices.Equal(got, c.want) {
			t.Errorf("findBackends() for a server that is connected to %s = %v, want %v", name, got, c.want)
		}
	}
}

func TestClientsOfAClientAreNoBackends(t *testing.T) {
	t.Parallel()
	const serverPort, apiPort, proxyPort = 6380, 8080, 8081
	processes := []processSockets{
		{peerPorts: []int{proxyPort}, mayListenElsewhere: true},
		{listenPorts: []int{proxyPort}, peerPorts: []int{apiPort}},
		{listenPorts: []int{apiPort}, peerPorts: []int{serverPort, proxyPort}},
	}
	for name, c := range map[string]struct {
		backendPorts []int
		want         []bool
	}{
		"no backend":       {nil, []bool{false, false, false}},
		"the last process": {[]int{apiPort}, []bool{true, true, true}},
	} {
		if got := findBackends(processes, []int{serverPort}, c.backendPorts); !slices.Equal(got, c.want) {
			t.Errorf("findBackends() for a server that is connected to %s = %v, want %v", name, got, c.want)
		}
	}
}

func TestUnixConnectionsDecideTheOrder(t *testing.T) {
	t.Parallel()
	const serverPort, webPort, proxyPort = 6380, 8080, 8081
	processes := []processSockets{
		{listenPorts: []int{webPort}, isUnixClient: true},
		{listenPorts: []int{proxyPort}, peerPorts: []int{webPort}},
		{peerPorts: []int{serverPort}, isUnixBackend: true},
	}
	if got, want := findBackends(processes, []int{serverPort}, nil), []bool{false, false, true}; !slices.Equal(got, want) {
		t.Errorf("findBackends() = %v, want %v", got, want)
	}
}
