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
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/portview"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Home serves the overview at /.
type Home struct {
	Version string
	// HealthIssues returns the current health issues, waiting at most until ctx is done. If it is nil, none
	// are reported.
	HealthIssues func(ctx context.Context) (issues []health.Issue, ok bool)
	// Diagnose runs the checks of `slimfaas doctor`. If it is nil, none are reported.
	Diagnose func(ctx context.Context) []health.Check
	// FunctionSummaries returns what the latest call of HealthIssues found out about functions. It may be nil.
	FunctionSummaries func() map[string]dashboard.FunctionSummary
	// Dashboard is nil if the dashboard is disabled.
	Dashboard *Dashboard
	// PublishedPorts maps the listeners' ports to the ports that users connect to from outside a container.
	PublishedPorts published.Ports
	// PublicListener is the address of the public listener, without a host name.
	PublicListener published.Address

	api *httpapi.API
}

// homeResponse is the response of GET /.
type homeResponse struct {
	Version   string         `json:"Version,omitempty"`
	Functions []homeFunction `json:"Functions"`
	Links     []homeLink     `json:"Links"`
	Issues    []health.Issue `json:"Troubles,omitzero"` // only for operators who pass ?troubles
	Checks    []health.Check `json:"Checks,omitzero"`   // only for operators who pass ?troubles&checks
	// NowUnixMs is the edge's time, to which SleepsAt relates. It is set together with Issues.
	NowUnixMs int64 `json:"Now,omitempty"`
}

type homeFunction struct {
	functionStatus
	State  string `json:"State"`            // Ready, Starting or Asleep, or a dashboard.State if details are visible
	Reason string `json:"Reason"`           // explains the desired replica count; empty if hidden from the caller
	Paused bool   `json:"Paused,omitempty"` // false if hidden from the caller

	IssueKind health.Kind `json:"Trouble,omitempty"` // the most severe health issue
	IssueText string      `json:"TroubleText,omitempty"`

	// Like the health issues, these are only for operators who pass ?troubles.
	Address published.Address `json:"Address,omitzero"`
	Ports   []portview.Port   `json:"Ports,omitempty"`
	TCPOnly bool              `json:"TCPOnly,omitempty"` // the function has no HTTP routes
	// Unreachable says why edges cannot call the function, or is empty.
	Unreachable string `json:"Unreachable,omitempty"`
	dashboard.FunctionSummary
}

type homeLink struct {
	Path        string `json:"Path"`
	Description string `json:"About"`
}

var homeLinks = []homeLink{
	{"/status-functions", "function status, as JSON"},
	{"/metrics", "Prometheus metrics"},
	{"/health", "liveness check"},
	{"/ready", "readiness check"},
}

// stateFromReplicaCounts returns "Ready", "Starting" or "Asleep", the states that every caller may see.
func stateFromReplicaCounts(f *replica.Function, s functionStatus) string {
	switch {
	case s.NumberReady > 0:
		return "Ready"
	case s.NumberRequested > 0 || len(startingReplicas(f)) > 0:
		return "Starting"
	}
	return "Asleep"
}

// homeEntry returns the entry for f, with only the details that the caller may see.
func homeEntry(caller *access.Principal, f *replica.Function) homeFunction {
	s := visibleStatus(caller, f)
	entry := homeFunction{functionStatus: s, State: stateFromReplicaCounts(f, s)}
	if caller.MayFor(access.SeeScaling, f) {
		row := dashboard.DescribeFunction(f)
		entry.State, entry.Reason, entry.Paused = string(row.State), row.Reason, row.Paused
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

// RegisterHome registers GET /, an overview of the installation as HTML or JSON. On the internal listener,
// browsers get the dashboard instead.
func RegisterHome(api *httpapi.API, h *Home) {
	h.api = api
	if h.Dashboard != nil {
		h.Dashboard.register(api)
	}
	api.Handle(route.Home, func(w http.ResponseWriter, r *http.Request, info *httpapi.RequestInfo) {
		wantsPage := httpapi.WantsHTMLPage(r)
		if wantsPage && h.Dashboard != nil {
			if info.OnInternalListener && assets.Serve(w, r, "index.html") ||
				!info.OnInternalListener && h.redirectToDashboard(w, r, info) {
				return
			}
		}
		response := homeResponse{Functions: []homeFunction{}, Links: []homeLink{}}
		if info.Caller.May(access.SeeVersion) {
			response.Version = h.Version
		}
		for _, f := range api.Functions.All() {
			response.Functions = append(response.Functions, homeEntry(&info.Caller, f))
		}
		for _, link := range homeLinks {
			if api.Serves(route.Parse(link.Path).Family) { // metrics can be turned off
				response.Links = append(response.Links, link)
			}
		}
		if !wantsPage {
			h.addHealthIssues(&response, r, info)
			httpapi.WriteJSON(w, response)
			return
		}
		httpapi.SetPageHeaders(w)
		_, _ = w.Write([]byte(response.renderHTML())) // fails only if the caller is gone
	})
}

func (response homeResponse) renderHTML() string {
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
				html.EscapeString(f.Visibility), html.EscapeString(function.DisplayReason(f.Reason)))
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
