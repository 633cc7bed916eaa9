package shutdown

import (
	"slices"
	"testing"
)

func tcpEndpoints(ports ...int) []endpoint { return toEndpoints(ports, nil) }

func unixEndpoints(socketIDs ...uint64) []endpoint { return toEndpoints(nil, socketIDs) }

func TestFindBackends(t *testing.T) {
	t.Parallel()
	const serverPort, storePort, webPort, detachedPort, systemLog = 6380, 5432, 8080, 7001, 1
	processes := []programSockets{
		{}, // a consumer between two tasks, or a script
		{used: tcpEndpoints(serverPort)},
		{served: tcpEndpoints(webPort)},
		{mayListenElsewhere: true},
		{served: tcpEndpoints(storePort), used: tcpEndpoints(serverPort)},
	}
	for name, c := range map[string]struct {
		used []endpoint
		want []bool
	}{
		"no backend":         {nil, []bool{false, false, true, true, false}},
		"the system's log":   {unixEndpoints(systemLog), []bool{false, false, true, true, false}},
		"the last process":   {tcpEndpoints(storePort), []bool{false, false, true, true, true}},
		"a detached backend": {tcpEndpoints(detachedPort), []bool{true, false, true, true, false}},
	} {
		server := programSockets{served: tcpEndpoints(serverPort), used: c.used}
		if got := findBackends(processes, server); !slices.Equal(got, c.want) {
			t.Errorf("findBackends() for a server that is connected to %s = %v, want %v", name, got, c.want)
		}
	}
}

func TestClientsOfAClientAreNoBackends(t *testing.T) {
	t.Parallel()
	const serverPort, apiPort, proxyPort = 6380, 8080, 8081
	processes := []programSockets{
		{used: tcpEndpoints(proxyPort), mayListenElsewhere: true},
		{served: tcpEndpoints(proxyPort), used: tcpEndpoints(apiPort)},
		{served: tcpEndpoints(apiPort), used: tcpEndpoints(serverPort, proxyPort)},
	}
	for name, c := range map[string]struct {
		used []endpoint
		want []bool
	}{
		"no backend":       {nil, []bool{false, false, false}},
		"the last process": {tcpEndpoints(apiPort), []bool{true, true, true}},
	} {
		server := programSockets{served: tcpEndpoints(serverPort), used: c.used}
		if got := findBackends(processes, server); !slices.Equal(got, c.want) {
			t.Errorf("findBackends() for a server that is connected to %s = %v, want %v", name, got, c.want)
		}
	}
}

func TestUnixConnectionsDecideTheOrder(t *testing.T) {
	t.Parallel()
	const serverPort, proxyPort = 6380, 8081
	const toServer, toWeb, toStore = 1, 2, 3
	server := programSockets{
		served: toEndpoints([]int{serverPort}, []uint64{toServer}),
		used:   unixEndpoints(toStore),
	}
	processes := []programSockets{
		{served: unixEndpoints(toWeb), used: unixEndpoints(toServer)},
		{served: tcpEndpoints(proxyPort), used: unixEndpoints(toWeb)},
		{served: unixEndpoints(toStore), used: tcpEndpoints(serverPort)},
	}
	if got, want := findBackends(processes, server), []bool{false, false, true}; !slices.Equal(got, want) {
		t.Errorf("findBackends() = %v, want %v", got, want)
	}
}

func TestBackendsOfABackendAreNoClients(t *testing.T) {
	t.Parallel()
	const databasePort, proxyPort, apiPort, toWeb = 5432, 8080, 8081, 1
	servers := programSockets{served: tcpEndpoints(databasePort), used: tcpEndpoints(proxyPort)}
	processes := []programSockets{
		{served: tcpEndpoints(apiPort), used: tcpEndpoints(databasePort)},
		{served: unixEndpoints(toWeb), used: tcpEndpoints(apiPort)},
		{served: tcpEndpoints(proxyPort), used: unixEndpoints(toWeb)},
		{used: tcpEndpoints(databasePort)},
		{}, // a script
	}
	if got, want := findBackends(processes, servers), []bool{true, true, true, false, false}; !slices.Equal(got, want) {
		t.Errorf("findBackends() = %v, want %v", got, want)
	}
}

func TestFindNeededServers(t *testing.T) {
	t.Parallel()
	const proxyPort, databasePort, cachePort, webPort = 8443, 5432, 6379, 8080
	sockets := func(served, used int) programSockets {
		return programSockets{served: tcpEndpoints(served), used: tcpEndpoints(used)}
	}
	functions := []function{
		{name: "proxy", programSockets: sockets(proxyPort, webPort)},
		{name: "cache", programSockets: sockets(cachePort, databasePort), dependsOn: []string{"storage"}},
		{name: "database", programSockets: sockets(databasePort, cachePort)},
		{name: "storage"},
	}
	for name, c := range map[string]struct {
		used []endpoint
		want []bool
	}{
		"nothing":      {nil, []bool{false, false, false, false}},
		"the proxy":    {tcpEndpoints(proxyPort), []bool{true, false, false, false}},
		"the database": {tcpEndpoints(databasePort), []bool{false, true, true, true}},
	} {
		if got := findNeededServers(functions, c.used); !slices.Equal(got, c.want) {
			t.Errorf("findNeededServers() for a backend that uses %s = %v, want %v", name, got, c.want)
		}
	}
}
