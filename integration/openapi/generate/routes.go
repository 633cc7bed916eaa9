package main

import (
	"regexp"
	"strings"
)

// route is one method and path of the edge's route table.
type route struct {
	method  string
	path    string // has {} for each parameter, and ends with /… if any subpath may follow
	callers string
}

var routeLine = regexp.MustCompile(`(?m)^route ([A-Z]+) (\S+) \| (.+)$`)

// parseRoutes extracts the routes from the output of `edge surface`. It skips the method "*", because OpenAPI
// 3.1 has no way to say that a path accepts any method.
func parseRoutes(surface string) (routes []route) {
	for _, match := range routeLine.FindAllStringSubmatch(surface, -1) {
		routes = append(routes, route{method: match[1], path: match[2], callers: match[3]})
	}
	return routes
}

// matches reports whether the route serves an OpenAPI path template, such as /explain/job/{job}.
func (r route) matches(method, template string) bool {
	pattern := strings.NewReplacer(`\{\}`, `[^/]+`, "/…", `(/.*)?`).Replace(regexp.QuoteMeta(r.path))
	return r.method == method && regexp.MustCompile("^"+pattern+"$").MatchString(template)
}
