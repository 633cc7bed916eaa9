package ports

// maxPreferredOffset is how far above a preferred port a free one is searched for. A preferred port is the
// one that a listener usually has, but can do without if it is taken.
const maxPreferredOffset = 50

// LegacyPurpose returns the key under which Assignments remember a listener's legacy port: the arbitrary port
// that an earlier release, which had no preferred ports, gave it. purpose is the listener's own key, such as
// "internal". The supervisor forwards connections from the legacy port to the current one, so that bookmarks
// keep working.
func LegacyPurpose(purpose string) string { return "former-" + purpose }

// assignPreferredPorts assigns each request its preferred port, or the next free one. All requests try the
// same offset before any tries the next, so that none takes the preferred port of another. tryClaim reserves
// a port and reports whether it was available, and assign records a port in assignedPorts.
func assignPreferredPorts(
	requests []Request, assignedPorts Assignments, tryClaim func(int) bool, assign func(Request, int),
) {
	for offset := range maxPreferredOffset + 1 {
		for _, req := range requests {
			if req.PreferredPort > 0 && assignedPorts[req.Process][req.Purpose] == 0 && tryClaim(req.PreferredPort+offset) {
				assign(req, req.PreferredPort+offset)
			}
		}
	}
}

// legacyPort returns the port that a request had before preferred ports were introduced, or 0. previousPorts
// are the assignments saved by the last run. If they have no LegacyPurpose key, they date from that time, and
// the request's ordinary entry is its legacy port.
func legacyPort(req Request, previousPorts Assignments) int {
	if port, ok := previousPorts[req.Process][LegacyPurpose(req.Purpose)]; ok {
		return port
	}
	return previousPorts[req.Process][req.Purpose]
}

// keepLegacyPorts records the legacy port of each request that got a preferred port, or 0 if it has no usable
// one. tryClaim and assign are as for assignPreferredPorts.
func keepLegacyPorts(
	requests []Request, assignedPorts, previousPorts Assignments, tryClaim func(int) bool, assign func(Request, int),
) {
	for _, req := range requests {
		if req.PreferredPort > 0 && assignedPorts[req.Process][req.Purpose] > 0 {
			port := legacyPort(req, previousPorts)
			if !tryClaim(port) {
				port = 0
			}
			assign(Request{Process: req.Process, Purpose: LegacyPurpose(req.Purpose)}, port)
		}
	}
}
