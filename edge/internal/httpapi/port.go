package httpapi

import (
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
)

// A PortConn is the tag of a connection that arrived on a function's HTTP port (see httpserver.Server.Adopt). All its
// requests go to that function, as they would under the function's host name.
type PortConn struct {
	Function string
	Number   int
}

// checkPortGranted sets info.Port for a request on a function's HTTP port, and reports whether the request may go on.
// A keep-alive connection can outlive the grant, and is then closed after a 404.
func checkPortGranted(w http.ResponseWriter, f *replica.Function, info *RequestInfo) bool {
	if info.portConn == nil {
		return true
	}
	if f != nil && f.Name() == info.portConn.Function {
		info.Port = f.Port(info.portConn.Number)
		if info.Port != nil && !info.Port.TCP {
			return true
		}
	}
	w.Header().Set("Connection", "close")
	Refuse(w, validate.NotFound())
	return false
}

// portAllowsHost reports whether the function's annotations allow a host name on its HTTP port, in strict mode.
func (a *API) portAllowsHost(portConn *PortConn, host string) bool {
	f, ok := a.Functions.Get(portConn.Function)
	return ok && f.Spec().OwnsHost(host)
}
