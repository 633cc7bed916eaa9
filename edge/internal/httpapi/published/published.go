// Package published knows at which ports of their machine people reach the listeners of an edge. In a container those
// are not the ports that the edge listens on. Pure.
package published

import (
	"strconv"
	"strings"
)

// Ports has the port that people use, by the port that the edge listens on.
type Ports map[int]int

// Parse reads entries as `docker run -p` takes them: 30021:5000, or 127.0.0.1:30031-30033:5001. Of a range the first
// port counts, because all edges answer alike. An entry that names no port of the machine is left out, and is no
// mistake: a compose file passes on whatever its user has written, also where the engine is to choose.
func Parse(entries []string) Ports {
	ports := Ports{}
	for _, entry := range entries {
		parts := strings.Split(strings.TrimSuffix(entry, "/tcp"), ":")
		if len(parts) < 2 {
			continue
		}
		outside, inside := first(parts[len(parts)-2]), first(parts[len(parts)-1])
		if outside > 0 && inside > 0 && ports[inside] == 0 {
			ports[inside] = outside
		}
	}
	return ports
}

// first reads a port, or the beginning of a range. 0: the text is neither.
func first(text string) int {
	text, _, _ = strings.Cut(text, "-")
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(port)
}
