package transparency

import (
	"maps"
	"net/http"
	"slices"
	"time"
)

// ordinary is the setting in which nothing but the request is unusual.
var ordinary = setting{byHost, eventLoop, alone, concurrent, warm}

// onEachEngine returns a copy of s for each engine that can serve it. gRPC runs with and without TLS instead.
func onEachEngine(s scenario, engines ...engine) (all []scenario) {
	if s.grpc {
		s.engine = http2
		secure := s
		secure.entrance = byTLS
		return []scenario{s, secure}
	}
	for _, s.engine = range engines {
		if s.upgrade == "" || s.engine != http2 {
			all = append(all, s)
		}
	}
	return all
}

func withResponse(status int, fields ...string) request {
	return request{plan: plan{Status: status, Fields: fields}}
}

// unusualRequests have methods, targets, fields and endings that proxies tend to get wrong.
var unusualRequests = map[string]request{
	"head":            {method: http.MethodHead, plan: plan{Down: sized}},
	"options":         {method: http.MethodOptions},
	"webdav":          {method: "PROPFIND", plan: plan{Up: oneMessage, Status: http.StatusMultiStatus, Down: sized}},
	"get-with-body":   {method: http.MethodGet, plan: plan{Up: oneMessage}},
	"empty-post":      {method: http.MethodPost, fields: []string{"Content-Length: 0"}},
	"odd-target":      {target: "/a%2Fb//c;d/../@e?f=%zz&g=+&f"},
	"own-routes":      {target: "/metrics"},
	"repeated-fields": {fields: []string{"Accept: a", "Accept: b", "X_under: 1", "X-Empty: "}, plan: plan{Fields: []string{"Set-Cookie: a=1", "Set-Cookie: b=2"}}},
	"pragma":          {fields: []string{"Pragma: no-cache"}, plan: plan{Fields: []string{"Pragma: no-cache"}}},
	"credentials":     {fields: []string{"Authorization: Bearer x", "Idempotency-Key: 1", "Cookie: a=1; b=2"}},
	"expect":          {fields: []string{"Expect: 100-continue"}, plan: plan{Up: sized}},
	"chunked-upload":  {plan: plan{Up: chunked}},
	"no-content":      withResponse(http.StatusNoContent),
	"redirect":        withResponse(http.StatusFound, "Location: /elsewhere"),
	"unavailable":     withResponse(http.StatusServiceUnavailable, "Retry-After: 7"),
	"early-response":  {plan: plan{Up: bodyOf(bulkBytes), Early: true, Status: http.StatusUnauthorized, Down: oneMessage}},
	"early-success":   {plan: plan{ReadsLate: true, Up: flow{Count: 3, Size: 1 << 10, Chunked: true, Gap: time.Second}, Status: http.StatusAccepted, Down: oneMessage}},
	"broken-response": {plan: plan{Down: flow{Count: 2, Size: 1 << 10, Chunked: true, Gap: time.Second}, Abort: true}},
	"other-upgrade":   {upgrade: "tcp", plan: plan{Duplex: true, Up: sized, Down: flow{Count: 2, Size: 1, Pause: outlasting}}},
	"steady-reader":   {plan: plan{Down: flow{Count: 96, Size: bulkBytes / 96, SlowRead: 2 * callerIdleTimeout}}},
	"progress":        {plan: plan{HeaderDelay: outlasting, Progress: outlasting / 6}},
}

// details returns the scenarios that do not fit the matrix.
func details() (all []scenario) {
	for _, name := range slices.Sorted(maps.Keys(unusualRequests)) {
		all = append(all, onEachEngine(scenario{name: name, request: unusualRequests[name], setting: ordinary}, engines...)...)
	}
	for name, r := range map[string]request{ // only HTTP/1.1 has these
		"empty-delete":     {method: http.MethodDelete, fields: []string{"Content-Length: 0"}},
		"upgrade-required": withResponse(http.StatusUpgradeRequired, "Upgrade: websocket", "Connection: Upgrade"),
		"not-modified":     withResponse(http.StatusNotModified, "Content-Type: text/plain", `ETag: "1"`),
	} {
		all = append(all, onEachEngine(scenario{name: name, request: r, setting: ordinary}, engines[:3]...)...)
	}
	withBlanks := flow{Count: 2, Size: 10, Chunked: true, Extension: 1, Blanks: true}
	for _, s := range []scenario{
		{name: "blanks-in-request-chunk", request: request{plan: plan{Up: withBlanks}}, protection: "chunk blanks"},
		{name: "blanks-in-response-chunk", request: request{plan: plan{Down: withBlanks}}},
	} {
		s.setting = ordinary
		all = append(all, onEachEngine(s, engines[:3]...)...)
	}
	logIn := func(c *client) { c.do(request{fields: []string{"Authorization: NTLM bob"}}) }
	all = append(all, onEachEngine(scenario{name: "own-login", before: logIn, setting: ordinary}, engines...)...)

	// A browser uploads files to a server that reads one at a time.
	upload := request{plan: plan{Up: flow{Count: 24, Size: 64 << 10}}}
	for _, state := range []state{warm, asleep} {
		all = append(all, scenario{
			name:      "parallel-uploads",
			request:   upload,
			member:    upload,
			crowdSize: 11,
			setting:   setting{byTLS, http2, crowd, serial, state},
		})
	}
	// Calls arrive steadily while the server replaces its connections.
	unary := exchanges["grpc-unary"]
	return append(all, scenario{
		name:      "goaway",
		request:   unary,
		member:    unary,
		crowdSize: 1000,
		spacing:   3 * time.Millisecond,
		setting:   setting{byHost, http2, crowd, recycling, warm},
	})
}

// preferScenarios have a Prefer header, which means something to the edge only while no replica is ready.
func preferScenarios() (all []scenario) {
	for name, p := range map[string]struct {
		value       string
		whileAsleep string // the protection
	}{
		"other":      {value: "return=minimal, handling=strict"},
		"long-wait":  {value: "wait=60"},
		"no-wait":    {value: "wait=0", whileAsleep: "cold start"},
		"async":      {value: "respond-async", whileAsleep: "respond-async"},
		"async-wait": {value: "respond-async, wait=1", whileAsleep: "respond-async"},
	} {
		s := scenario{name: "prefer-" + name, request: exchanges["upload"], setting: ordinary}
		s.fields = []string{"Prefer: " + p.value}
		s.Status = http.StatusCreated
		s.Fields = []string{"Preference-Applied: " + p.value}
		all = append(all, onEachEngine(s, engines...)...)

		slowStart(&s, int(2*time.Second))
		forwarded := s
		forwarded.name += ",forwarded"
		forwarded.annotations = []string{`SlimFaas/ForwardPrefer: "true"`}
		if s.protection = p.whileAsleep; s.protection != "" {
			s.coldStart = callerIdleTimeout
			all = append(all, onEachEngine(forwarded, eventLoop, http2)...)
		}
		all = append(all, onEachEngine(s, eventLoop, http2)...)
	}
	return all
}

// tcpScenarios run each exchange over a TCP port.
func tcpScenarios() (all []scenario) {
	for name, r := range exchanges {
		s := scenario{name: name, request: r, setting: ordinary}
		s.entrance = byTCP
		all = append(all, s)
	}
	return all
}
