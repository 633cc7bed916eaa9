package function

import (
	"fmt"
	"strings"
)

// PortAnnotationExample returns an example SlimFaas/Port annotation for error messages, with a port other
// than failedPort.
func PortAnnotationExample(failedPort int) string {
	examplePort := 8080
	if failedPort == examplePort {
		examplePort = 3000
	}
	return fmt.Sprintf(`%s: "%d"`, AnnotationPort, examplePort)
}

// IsHTTPServicePort reports whether a port of a Kubernetes Service carries HTTP/1.1 without TLS. appProtocol takes
// precedence over the port's name.
func IsHTTPServicePort(name, appProtocol string) bool {
	if appProtocol != "" {
		return strings.EqualFold(appProtocol, "http") || appProtocol == "kubernetes.io/ws"
	}
	return name == "http" || name == "web" || strings.HasPrefix(name, "http-")
}
