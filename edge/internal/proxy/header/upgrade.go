package header

import "strings"

// FilterUpgrades returns the offered Upgrade protocols that may be forwarded to the function. It drops HTTP
// versions and TLS, as RFC 9110 §7.8 allows: Java's client offers h2c on every request, and a caller that
// obtained such an upgrade could send requests that bypass the edge's checks.
func FilterUpgrades(offered []string) []string {
	var allowed []string
	for _, line := range offered {
		for protocol := range strings.SplitSeq(line, ",") {
			protocol = strings.TrimSpace(protocol)
			name, _, _ := strings.Cut(protocol, "/")
			switch strings.ToLower(name) {
			case "", "h2c", "h2", "http", "tls":
			default:
				allowed = append(allowed, protocol)
			}
		}
	}
	return allowed
}
