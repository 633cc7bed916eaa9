package ports

// maxPreferredOffset is how far above a preferred port a free one is searched for. A preferred port is the
// one that a listener usually has, but can do without if it is taken.
const maxPreferredOffset = 50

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
