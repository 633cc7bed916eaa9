package header

import "strconv"

// HopsField counts how often a sync request has passed an edge. A function that proxies a request back to the edge
// copies it with the other fields, which reveals a loop. Stored requests lose it like every reserved field, so async
// calls, events and stream messages start the count anew.
const HopsField = "Slimfaas-Hops"

// MaxHops is how often one sync request may pass an edge.
const MaxHops = 32

// Hops returns how often a request has passed an edge before, up to MaxHops. It is the largest number anywhere in
// HopsField, so that a proxy that repeats, joins or garbles the values does not reset the count.
func Hops(h Header) int {
	hops := 0
	for _, value := range h[HopsField] {
		number := 0
		for i := range len(value) {
			if c := value[i]; c >= '0' && c <= '9' {
				number = min(10*number+int(c-'0'), MaxHops)
				hops = max(hops, number)
			} else {
				number = 0
			}
		}
	}
	return hops
}

// NextHops returns the value of HopsField with which a sync request is forwarded. It does not allocate, because
// strconv has a table of small numbers.
func NextHops(h Header) string { return strconv.Itoa(Hops(h) + 1) }
