package header

import "strings"

// Upgrades lists the protocols that the function may be asked to switch the connection to. A server may ignore an offer
// (RFC 9110 §7.8), and we ignore those of another HTTP or of TLS: Java's client offers h2c with every call, and whoever got
// through with one would speak to the function past the edge.
func Upgrades(offered []string) []string {
	var kept []string
	for _, line := range offered {
		for protocol := range strings.SplitSeq(line, ",") {
			protocol = strings.TrimSpace(protocol)
			name, _, _ := strings.Cut(protocol, "/")
			switch strings.ToLower(name) {
			case "", "h2c", "h2", "http", "tls":
			default:
				kept = append(kept, protocol)
			}
		}
	}
	return kept
}
