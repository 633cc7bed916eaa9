package validate

import (
	"net/netip"
	"strings"
)

// IsRebindingSafeHost reports whether a host name is safe from DNS rebinding, because no web site can control
// what it resolves to. Safe names are IP addresses, localhost and its subdomains (RFC 6761), and the names
// under which containers reach their host, such as host.docker.internal. An empty name is safe too, since
// browsers always send one. name must be in lower case and have no port, as returned by function.NormalizeHost.
func IsRebindingSafeHost(name string) bool {
	if name == "" || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	if isContainerHost(name) {
		return true
	}
	_, err := netip.ParseAddr(strings.Trim(name, "[]"))
	return err == nil
}

// isContainerHost matches host.docker.internal, host.containers.internal (Podman),
// host.lima.internal and the like. The top-level domain .internal cannot be registered.
func isContainerHost(name string) bool {
	return name == "gateway.docker.internal" || (strings.HasPrefix(name, "host.") && strings.HasSuffix(name, ".internal"))
}

// HostNotAllowed is the refusal of a request whose host name is unknown, or not allowed for its route.
func HostNotAllowed(name string) Refusal {
	return Refusal{
		Status: 403,
		Type:   "host-not-allowed",
		Title:  "Host name not allowed",
		Detail: "The host name " + name + " is not allowed here, which protects local applications from other web sites. " +
			"Use NAME.localhost or 127.0.0.1, or give the name to one function with the annotation SlimFaas/Host. " +
			"To trust the name like localhost for a project's functions, set EDGE_OWN_HOSTS for its `slimfaas up`. " +
			"Pages of other origins also need EDGE_CORS_ALLOW_ORIGIN. " + sharedRoutesHint,
	}
}

// OriginNotAllowed is the refusal of a CORS preflight request from an origin that is not allowed. It applies
// to the edge's own routes; preflight requests for a function are forwarded to that function.
func OriginNotAllowed() Refusal {
	return Refusal{
		Status: 403,
		Type:   "origin-not-allowed",
		Title:  "Origin not allowed",
		Detail: "Pages of other origins may not use this route. To allow them for a project's functions, " +
			"set EDGE_CORS_ALLOW_ORIGIN to the page's origin for its `slimfaas up`. " + sharedRoutesHint,
	}
}

// sharedRoutesHint ends the refusals above. Several project directories, each started with `slimfaas up`, can
// share one local edge, and each has its own settings.
const sharedRoutesHint = "For routes such as /status-functions, set it in every running project."
