package ports

import (
	"fmt"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// DescribeListener returns "name (pid n)" for the process that listens on a TCP port, or "" if none is
// visible to this user.
func DescribeListener(port int) string {
	listeners, err := sockowner.ListListeners()
	if err != nil {
		return ""
	}
	if socket, ok := sockowner.FindListenerOnPort(port, listeners); ok {
		if pid, name := sockowner.FindOwner(socket); pid != 0 {
			return fmt.Sprintf("%s (pid %d)", name, pid)
		}
	}
	return ""
}
