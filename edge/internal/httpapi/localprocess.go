package httpapi

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// What httpserver.ConnMark holds. A connection starts with 0, before its process has been looked for.
const (
	connOfOtherProcess = iota + 1
	connOfInternalProcess
)

// FindLocalProcess makes the caller internal if its connection is that of a local function or job run, and reports
// whether it has. The search is slow, so call it only where a permission is lacking. Its result holds for the whole
// connection.
func (a *API) FindLocalProcess(r *http.Request, info *RequestInfo) bool {
	if !info.Caller.MayBeLocalProcess() || r.Context().Err() != nil {
		return false
	}
	if mark := httpserver.ConnMark(r); mark.Load() == 0 {
		client, server := httpserver.ConnEnds(r)
		group, err := a.LocalProcesses.Find(r.Context(), sockowner.Conn{Client: client, Server: server})
		switch {
		case err != nil: // this request is external, and the next one looks again
		case group != 0:
			mark.Store(connOfInternalProcess)
		default:
			mark.Store(connOfOtherProcess)
		}
	}
	return a.recallLocalProcess(r, info)
}

// recallLocalProcess applies what FindLocalProcess has found for the connection, and reports whether that has made the
// caller internal.
func (a *API) recallLocalProcess(r *http.Request, info *RequestInfo) bool {
	if !info.Caller.MayBeLocalProcess() {
		return false
	}
	switch mark := httpserver.ConnMark(r); {
	case a.LocalProcesses == nil || mark == nil || mark.Load() == connOfOtherProcess:
		info.Caller.RuleOutLocalProcess()
	case mark.Load() == connOfInternalProcess:
		info.Caller.TrustLocalProcess()
		return true
	}
	return false
}

// internalURL returns the address of the internal port, for a caller on this machine that has come to another one
// and has no permissions there. For any other caller, it returns "".
func (info *RequestInfo) internalURL() string {
	if info.api == nil || info.api.InternalPort == nil || info.OnInternalPort || !info.Caller.LacksLocalPermissions() {
		return ""
	}
	return "http://127.0.0.1:" + strconv.Itoa(info.api.InternalPort())
}

// DashboardLink returns the dashboard's page for the called function, if the caller seems to be on this machine but
// may not see why the function has failed. Otherwise it returns "".
func (info *RequestInfo) DashboardLink() string {
	address := info.internalURL()
	if address == "" || info.Function == nil || !info.api.HasDashboard {
		return ""
	}
	return address + "/#" + url.Values{"f": {info.Function.Name()}}.Encode()
}

// ExplainCommand returns the command that shows an operator the state of a function. Unlike the route behind it, it
// does not depend on the port to which the request has come.
func (info *RequestInfo) ExplainCommand(name string) string {
	return info.suggester().Command("explain", name)
}

func (info *RequestInfo) suggester() wire.Suggester {
	if info.api == nil {
		return wire.Suggester{}
	}
	return info.api.Projects.Suggester()
}
