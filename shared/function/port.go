package function

import "fmt"

// PortLine returns an example SlimFaas/Port annotation for error messages, with a port other than failedPort.
func PortLine(failedPort int) string {
	other := 8080
	if failedPort == other {
		other = 3000
	}
	return fmt.Sprintf(`%s: "%d"`, AnnotationPort, other)
}
