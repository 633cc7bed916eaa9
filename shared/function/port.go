package function

import "fmt"

// PortAnnotationExample returns an example SlimFaas/Port annotation for error messages, with a port other
// than failedPort.
func PortAnnotationExample(failedPort int) string {
	examplePort := 8080
	if failedPort == examplePort {
		examplePort = 3000
	}
	return fmt.Sprintf(`%s: "%d"`, AnnotationPort, examplePort)
}
