// Package published maps the ports that an edge listens on to the host ports that users connect to. The two
// differ when the edge runs in a container. The package does no I/O.
package published

import (
	"strconv"
	"strings"
)

// Ports maps a listening port to its published host port.
type Ports map[int]int

// Parse parses port mappings in the syntax of docker run -p, such as 30021:5000 or
// 127.0.0.1:30031-30033:5001. For a range it uses the first port, because all edges are equivalent. Entries
// without a fixed host port are skipped rather than rejected, because a compose file passes on whatever its
// user wrote, including mappings that let Docker choose the port.
func Parse(entries []string) Ports {
	ports := Ports{}
	for _, entry := range entries {
		parts := strings.Split(strings.TrimSuffix(entry, "/tcp"), ":")
		if len(parts) < 2 {
			continue
		}
		hostPort, containerPort := parseFirstPort(parts[len(parts)-2]), parseFirstPort(parts[len(parts)-1])
		if hostPort > 0 && containerPort > 0 && ports[containerPort] == 0 {
			ports[containerPort] = hostPort
		}
	}
	return ports
}

// parseFirstPort parses a port, or the first port of a range. It returns 0 for anything else.
func parseFirstPort(text string) int {
	text, _, _ = strings.Cut(text, "-")
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(port)
}
