package function

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// PortRange is an inclusive range of ports.
type PortRange struct{ First, Last int }

// PortRanges is a set of ports, as in EDGE_LISTEN_PORTS and SCALER_SERVICE_PORTS. The zero value is empty.
type PortRanges []PortRange

// ParsePortRanges parses items such as "20000-20999" and "5432".
func ParsePortRanges(items []string) (PortRanges, error) {
	var ranges PortRanges
	for _, item := range items {
		firstText, lastText, isRange := strings.Cut(item, "-")
		if !isRange {
			lastText = firstText
		}
		first, firstOK := parsePortNumber(firstText)
		last, lastOK := parsePortNumber(lastText)
		if !firstOK || !lastOK || first > last {
			return nil, fmt.Errorf("%q: expected a port from 1 to 65535 or a range, as in 20000-20999,5432", item)
		}
		ranges = append(ranges, PortRange{first, last})
	}
	return ranges, nil
}

// Contains reports whether port lies in one of the ranges.
func (r PortRanges) Contains(port int) bool {
	return slices.ContainsFunc(r, func(ports PortRange) bool { return ports.First <= port && port <= ports.Last })
}

// String formats the ranges as they are written in a setting.
func (r PortRanges) String() string {
	items := make([]string, len(r))
	for i, ports := range r {
		items[i] = strconv.Itoa(ports.First)
		if ports.Last != ports.First {
			items[i] += "-" + strconv.Itoa(ports.Last)
		}
	}
	return strings.Join(items, ",")
}
