package httpapi

import (
	"fmt"
	"html"
	"net/http"
	"strings"

	dashboard "github.com/slimfaas/slimfaas/edge/internal/dashboard"
	assets "github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
	health "github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// home is the object of `GET /`.
type home struct {
	Version   string           `json:"Version,omitempty"`
	Functions []homeFunction   `json:"Functions"`
	Links     []homeLink       `json:"Links"`
	Troubles  []health.Trouble `json:"Troubles,omitzero"` // absent: not asked for, or the caller may not know
}

type homeFunction struct {
	functionStatus
	State  string `json:"State"`            // Ready, Starting or Asleep; a live.State if the caller may know Reason
	Reason string `json:"Reason"`           // explains the wanted replica count; empty: the caller may not know
	Paused bool   `json:"Paused,omitempty"` // absent if the caller may not know Reason

	Trouble     health.Kind `json:"Trouble,omitempty"` // the function's worst trouble
	TroubleText string      `json:"TroubleText,omitempty"`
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

func stateOf(f *replica.Function, s functionStatus) string {
	switch {
	case s.NumberReady > 0:
		return "Ready"
	case s.NumberRequested > 0 || len(living(f)) > 0:
		return "Starting"
	}
	return "Asleep"
}

// knowsReasons says whether the caller may see why functions are as they are, and which version
// this is. Anonymous callers see at `/` only what /status-functions shows.
func (in *Request) knowsReasons() bool { return in.Inside || in.Caller.Internal || in.Caller.Operator }

// homeFor is the line of a function as the caller may see it.
func (in *Request) homeFor(f *replica.Function) homeFunction {
	s := in.statusFor(f)
	line := homeFunction{functionStatus: s, State: stateOf(f, s)}
	if in.knowsReasons() && in.knowsLoad(f) || in.internalTo(f) {
		is := dashboard.Describe(f)
		line.State, line.Reason, line.Paused = string(is.State), is.Why, is.Paused
	}
	return line
}

// living returns the names of the replicas that are pending or starting.
func living(f *replica.Function) (names []string) {
	for _, r := range f.Record().GetReplicas() {
		if s := r.GetState(); s == wire.ReplicaState_REPLICA_STATE_PENDING || s == wire.ReplicaState_REPLICA_STATE_STARTING {
			names = append(names, r.GetName())
		}
	}
	return names
}

// HandleHome answers `GET /` with an overview of the installation, as a page or as JSON. The
// internal listener has the live page there.
func (a *API) HandleHome(version string) {
	a.Handle(route.Home, func(w http.ResponseWriter, r *http.Request, in *Request) {
		page := WantsPage(r)
		if page && a.front != nil {
			if in.Inside && assets.Serve(w, r, "index.html") || !in.Inside && a.lead(w, r, in) {
				return
			}
		}
		h := home{Functions: []homeFunction{}, Links: []homeLink{}}
		if in.knowsReasons() {
			h.Version = version
		}
		for _, f := range a.Functions.All() {
			h.Functions = append(h.Functions, in.homeFor(f))
		}
		for _, link := range homeLinks {
			if a.handlers[route.Parse(link.Path).Family] != nil { // metrics can be turned off
				h.Links = append(h.Links, link)
			}
		}
		if !page {
			a.addTroubles(&h, r, in)
			WriteJSON(w, h)
			return
		}
		PageHeaders(w)
		_, _ = w.Write([]byte(h.page())) // the caller is gone when this fails
	})
}

func (h home) page() string {
	var b strings.Builder
	b.WriteString(PageHead("SlimFaas", ""))
	b.WriteString("<h1>SlimFaas</h1>\n")
	if h.Version != "" {
		fmt.Fprintf(&b, "<p>%s</p>\n", html.EscapeString(h.Version))
	}
	if len(h.Functions) == 0 {
		b.WriteString("<p>There is no function yet: give a deployment the annotation <code>SlimFaas/Function: \"true\"</code>.</p>\n")
	} else {
		b.WriteString("<table><tr><th>function<th>state<th>replicas<th>visibility<th>why</tr>\n")
		for _, f := range h.Functions {
			name := html.EscapeString(f.Name)
			fmt.Fprintf(&b, "<tr><td>%s<td>%s<td>%d of %d<td>%s<td>%s</tr>\n", name, f.State, f.NumberReady, f.NumberRequested,
				html.EscapeString(f.Visibility), html.EscapeString(f.Reason))
		}
		b.WriteString("</table>\n<p>Call one at <code>/function/{name}/…</code>, queue a call at <code>/async-function/{name}/…</code>.</p>\n")
	}
	b.WriteString("<ul>")
	for _, l := range h.Links {
		fmt.Fprintf(&b, `<li><a href="%s">%s</a> %s`, l.Path, l.Path, html.EscapeString(l.About))
	}
	b.WriteString("</ul></body></html>\n")
	return b.String()
}
