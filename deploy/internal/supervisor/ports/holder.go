package ports

import "fmt"

// Holder says who listens on a TCP port, as `name (pid n)`; empty when nobody visible does.
func Holder(port int) string {
	all, err := Listening()
	if err != nil {
		return ""
	}
	if at, ok := At(port, all); ok {
		if pid, name := Owner(at); pid != 0 {
			return fmt.Sprintf("%s (pid %d)", name, pid)
		}
	}
	return ""
}
