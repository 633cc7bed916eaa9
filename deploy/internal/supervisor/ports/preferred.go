package ports

// maxPreferredOffset is how far above a preferred port a free one is searched for.
const maxPreferredOffset = 50

// LegacyUse returns the key under which Assignments remember the port that a use had before it got a
// preferred port.
func LegacyUse(use string) string { return "former-" + use }

// choosePreferred assigns each request its preferred port, or the next free one. All requests try the same
// offset before any tries the next, so that none takes the preferred port of another.
func choosePreferred(requests []Request, assigned Assignments, usable func(int) bool, assign func(Request, int)) {
	for offset := range maxPreferredOffset + 1 {
		for _, w := range requests {
			if w.Preferred > 0 && assigned[w.Process][w.Use] == 0 && usable(w.Preferred+offset) {
				assign(w, w.Preferred+offset)
			}
		}
	}
}

// legacyPort returns the port that a request had before preferred ports were introduced, or 0. Assignments
// from that time have no LegacyUse key.
func legacyPort(w Request, previous Assignments) int {
	if port, ok := previous[w.Process][LegacyUse(w.Use)]; ok {
		return port
	}
	return previous[w.Process][w.Use]
}

// keepLegacyPorts records the legacy port of each request that got a preferred port, or 0 if it has no usable
// one.
func keepLegacyPorts(
	requests []Request, assigned, previous Assignments, usable func(int) bool, assign func(Request, int),
) {
	for _, w := range requests {
		if w.Preferred > 0 && assigned[w.Process][w.Use] > 0 {
			port := legacyPort(w, previous)
			if !usable(port) {
				port = 0
			}
			assign(Request{Process: w.Process, Use: LegacyUse(w.Use)}, port)
		}
	}
}
