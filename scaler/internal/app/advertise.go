package app

import (
	"fmt"
	"net"
	"os"
	"strings"
)

// advertiseAddress returns the host:port at which queue nodes reach the API: the configured address if there
// is one, otherwise the listen address. A wildcard IP is replaced by the host name, which neighbouring
// containers can resolve.
func advertiseAddress(configured string, listenAddr net.Addr) (string, error) {
	if configured != "" {
		// With IPv6 pods, $(POD_IP):3264 expands to an address that lacks its brackets.
		if host, port, ok := strings.CutLast(configured, ":"); ok && net.ParseIP(host) != nil {
			return net.JoinHostPort(host, port), nil
		}
		return configured, nil
	}
	host, port, err := net.SplitHostPort(listenAddr.String())
	if err != nil {
		return "", fmt.Errorf("reading the address of the API: %w", err)
	}
	if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() {
		return listenAddr.String(), nil
	}
	host, err = os.Hostname()
	if err != nil {
		return "", fmt.Errorf("reading the host name to advertise: %w", err)
	}
	return net.JoinHostPort(host, port), nil
}
