package httpapi

import (
	"fmt"
	"html"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/dashboard"
	"github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// homeResponse is the response of GET /.
type homeResponse struct {
	Version   string         `json:"Version,omitempty"`
	Functions []homeFunction `json:"Functions"`
	Links     []homeLink     `json:"Links"`
	Issues    []health.Issue `json:"Troubles,omitzero"` // only for operators who pass ?troubles
}

type homeFunction struct {
	functionStatus
	State  string `json:"State"`            // Ready, Starting or Asleep; any dashboard.State if Reason is set
	Reason string `json:"Reason"`           // explains the desired replica count; empty if hidden from the caller
	Paused bool   `json:"Paused,omitempty"` // hidden together with Reason

	Issue     health.Kind `json:"Trouble,omitempty"` // the most severe health issue
	IssueText string      `json:"TroubleText,omitempty"`
}

type homeLink struct {
	Path  string `json:"Path"`
	About string `json:"About"`
}

var homeLinks = []homeLink{
	{"/status-functions", "the functions, as JSON"},
	{"/metrics", "metrics, for Prometheus"},
	{"/health", "whether this edge lives"},
	{"/ready", "whether it should be sent requests"},
}

func coarseState(f *replica.Function, s functionStatus) string {
	switch {
	case s.NumberReady > 0:
		return "Ready"
	case s.NumberRequested > 0 || len(startingReplicas(f)) > 0:
		return "Starting"
	}
	return "Asleep"
}

// maySeeDetails reports whether the caller may see the version and the reasons for scaling decisions.
// External callers see at / only what /status-functions shows.
func (in *Request) maySeeDetails() bool {
	return in.OnInternalListener || in.Caller.Internal || in.Caller.Operator
}

// homeEntry returns the entry for f, with only the details that the caller may see.
func (in *Request) homeEntry(f *replica.Function) homeFunction {
	s := in.statusFor(f)
	entry := homeFunction{functionStatus: s, State: coarseState(f, s)}
	if in.maySeeDetails() && in.maySeeReplicaCount(f) || in.isInternalTo(f) {
		row := dashboard.Describe(f)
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

// HandleHome registers GET /, an overview of the installation as HTML or JSON. On the internal listener,
// browsers get the dashboard instead.
func (a *API) HandleHome(version string) {
	a.Handle(route.Home, func(w http.ResponseWriter, r *http.Request, in *Request) {
		wantsPage := WantsPage(r)
		if wantsPage && a.dashboard != nil {
			if in.OnInternalListener && assets.Serve(w, r, "index.html") ||
				!in.OnInternalListener && a.redirectToDashboard(w, r, in) {
				return
			}
		}
		h := homeResponse{Functions: []homeFunction{}, Links: []homeLink{}}
		if in.maySeeDetails() {
			h.Version = version
		}
		for _, f := range a.Functions.All() {
			h.Functions = append(h.Functions, in.homeEntry(f))
		}
		for _, link := range homeLinks {
			if a.handlers[route.Parse(link.Path).Family] != nil { // metrics can be turned off
				h.Links = append(h.Links, link)
			}
		}
		if !wantsPage {
			a.addHealthIssues(&h, r, in)
			WriteJSON(w, h)
			return
		}
		SetPageHeaders(w)
		_, _ = w.Write([]byte(h.renderHTML())) // fails only if the caller is gone
	})
}

func (h homeResponse) renderHTML() string {
	var b strings.Builder
	b.WriteString(PageHead("SlimFaas", ""))
	b.WriteString("<h1>SlimFaas</h1>\n")
	if h.Version != "" {
		fmt.Fprintf(&b, "<p>%s</p>\n", html.EscapeString(h.Version))
	}
	if len(h.Functions) == 0 {
		b.WriteString(
			"<p>There is no function yet: give a deployment the annotation <code>SlimFaas/Function: \"true\"</code>.</p>\n")
	} else {
		b.WriteString("<table><tr><th>function<th>state<th>replicas<th>visibility<th>why</tr>\n")
		for _, f := range h.Functions {
			name := html.EscapeString(f.Name)
			fmt.Fprintf(&b, "<tr><td>%s<td>%s<td>%d of %d<td>%s<td>%s</tr>\n", name, f.State, f.NumberReady, f.NumberRequested,
				html.EscapeString(f.Visibility), html.EscapeString(f.Reason))
		}
		b.WriteString("</table>\n<p>Call one at <code>/function/{name}/…</code>, " +
			"queue a call at <code>/async-function/{name}/…</code>.</p>\n")
	}
	b.WriteString("<ul>")
	for _, l := range h.Links {
		fmt.Fprintf(&b, `<li><a href="%s">%s</a> %s`, l.Path, l.Path, html.EscapeString(l.About))
	}
	b.WriteString("</ul></body></html>\n")
	return b.String()
}
