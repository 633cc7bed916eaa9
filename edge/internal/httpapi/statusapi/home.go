package statusapi

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// HealthChecker finds health issues. *dashboard.HealthChecker implements it.
type HealthChecker interface {
	// IssuesFor returns the current health issues, with remedies for a user of program. It waits at most until ctx is
	// done.
	IssuesFor(ctx context.Context, program string) (issues []health.Issue, ok bool)
	// Summaries returns what the latest call of IssuesFor found out about functions.
	Summaries() map[string]statusview.FunctionSummary
}

// Doctor runs the checks of `slimfaas doctor`. *doctor.Doctor implements it.
type Doctor interface {
	Diagnose(ctx context.Context, program string) []health.Check
}

// Home serves the overview at /.
type Home struct {
	Version string
	// HealthChecker and Doctor may be nil, and then no issues or checks are reported.
	HealthChecker HealthChecker
	Doctor        Doctor
	// Dashboard is nil if the dashboard is disabled.
	Dashboard *Dashboard
	// PublishedPorts maps the listeners' ports to the ports that users connect to from outside a container.
	PublishedPorts published.Ports
	// PublicListener is the address of the public port, without a host name.
	PublicListener statusview.Address

	api *httpapi.API
}

var homeLinks = []statusview.Link{
	{Path: "/status-functions", Description: "function status, as JSON"},
	{Path: "/metrics", Description: "Prometheus metrics"},
	{Path: "/health", Description: "liveness check"},
	{Path: "/ready", Description: "readiness check"},
}

// stateFromReplicaCounts returns "Ready", "Starting" or "Asleep", the states that every caller may see.
func stateFromReplicaCounts(f *replica.Function, s statusview.FunctionStatus) string {
	switch {
	case s.NumberReady > 0:
		return "Ready"
	case s.NumberRequested > 0 || len(startingReplicas(f)) > 0:
		return "Starting"
	}
	return "Asleep"
}

// homeEntry returns the entry for f, with only the details that the caller may see.
func homeEntry(caller *access.Principal, f *replica.Function) statusview.ListedFunction {
	s := visibleStatus(caller, f)
	entry := statusview.ListedFunction{FunctionStatus: s, State: stateFromReplicaCounts(f, s)}
	if caller.MayFor(access.SeeScaling, f) {
		row := dashboard.DescribeFunction(f, caller)
		entry.State, entry.Reason, entry.Paused = string(row.State), row.Reason, row.Paused
		entry.ReasonCode = row.ReasonCode
		entry.Stopped = row.Stopped
	}
	if caller.MayFor(access.SeeSettings, f) {
		entry.LastFailedStart = f.DetailedRecord().For(caller).GetLastFailedStart().View()
	}
	return entry
}

// startingReplicas returns the names of the replicas that are pending or starting.
func startingReplicas(f *replica.Function) (names []string) {
	for _, r := range f.Record().GetReplicas() {
		if s := r.GetState(); s == wire.ReplicaState_REPLICA_STATE_PENDING || s == wire.ReplicaState_REPLICA_STATE_STARTING {
			names = append(names, r.GetName())
		}
	}
	return names
}

// RegisterHome registers GET /, an overview of the installation as HTML or JSON. On the internal port,
// browsers get the dashboard instead.
func RegisterHome(api *httpapi.API, h *Home) {
	h.api = api
	if h.Dashboard != nil {
		h.Dashboard.register(api)
	}
	api.Handle(route.Home, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		wantsPage := httpapi.WantsHTMLPage(r)
		if wantsPage && h.Dashboard != nil {
			if (info.OnInternalPort && assets.Serve(w, r, "index.html")) ||
				(!info.OnInternalPort && h.redirectToDashboard(w, r, info)) {
				return
			}
		}
		response := statusview.Overview{Functions: []statusview.ListedFunction{}, Links: []statusview.Link{}}
		if info.Caller.May(access.SeeVersion) {
			response.Version = h.Version
		}
		for _, f := range api.Functions.All() {
			response.Functions = append(response.Functions, homeEntry(&info.Caller, f))
		}
		if info.Caller.May(access.Operate) {
			response.Followers = api.Functions.Followers()
		}
		for _, link := range homeLinks {
			target := route.Parse(link.Path) // metrics can be turned off, and are not for every caller
			if api.Serves(target.Family) && info.Caller.May(target.Action(http.MethodGet)) {
				response.Links = append(response.Links, link)
			}
		}
		if !wantsPage {
			h.addHealthIssues(&response, r, info)
			httpapi.WriteJSON(w, response)
			return
		}
		httpapi.SetPageHeaders(w)
		_, _ = w.Write([]byte(renderHTML(response))) // fails only if the caller is gone
	})
}

func renderHTML(response statusview.Overview) string {
	var b strings.Builder
	b.WriteString(httpapi.HTMLPageStart("SlimFaas", ""))
	b.WriteString("<h1>SlimFaas</h1>\n")
	if response.Version != "" {
		fmt.Fprintf(&b, "<p>%s</p>\n", html.EscapeString(response.Version))
	}
	if len(response.Functions) == 0 {
		b.WriteString(
			"<p>No functions yet. To add one, annotate a deployment with <code>SlimFaas/Function: \"true\"</code>.</p>\n")
	} else {
		b.WriteString("<table><tr><th>Function<th>State<th>Replicas<th>Visibility<th>Reason</tr>\n")
		for _, f := range response.Functions {
			name := html.EscapeString(f.Name)
			fmt.Fprintf(&b, "<tr><td>%s<td>%s<td>%d of %d<td>%s<td>%s</tr>\n", name, f.State, f.NumberReady, f.NumberRequested,
				html.EscapeString(f.Visibility), html.EscapeString(f.ReasonCode.Describe(f.Reason)))
		}
		b.WriteString("</table>\n<p>Call a function at <code>/function/{name}/…</code>, or asynchronously at " +
			"<code>/async-function/{name}/…</code>.</p>\n")
	}
	b.WriteString("<ul>")
	for _, l := range response.Links {
		fmt.Fprintf(&b, `<li><a href="%s">%s</a> %s`, l.Path, l.Path, html.EscapeString(l.Description))
	}
	b.WriteString("</ul></body></html>\n")
	return b.String()
}
