// Package enginetest imitates an engine whose containers are hard to read.
package enginetest

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
)

// Engine serves containers as JSON text, which the client's own types could not express.
type Engine struct {
	mu         sync.Mutex
	Containers map[string]Container // by ID, which is also the name
	IsDown     bool
}

// Container has one label, which is "true".
type Container struct {
	Label, Port, Gateway string
	InspectFails         bool
	InspectHangs         bool
}

// Edit changes the engine while it serves no request.
func (e *Engine) Edit(edit func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	edit()
}

func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	const networks = `"NetworkSettings": {"Networks": {"n": {"IPv6Gateway": %q}}}`
	id := path.Base(path.Dir(r.URL.Path))
	switch c, exists := e.Containers[id]; {
	case e.IsDown:
		http.Error(w, "no engine behind this proxy", http.StatusBadGateway)
	case strings.HasSuffix(r.URL.Path, "/networks"):
		fmt.Fprint(w, `[{"Id": "new", "Name": "n", "IPAM": {"Config": [{"Gateway": "fd00::1/64"}]}}]`)
	case id == "containers":
		var items []string
		for id, c := range e.Containers {
			if strings.Contains(r.URL.Query().Get("filters"), c.Label) {
				items = append(items, fmt.Sprintf(
					`{"Id": %q, "Names": ["/%[1]s"], "State": "created", "Labels": {%q: "true"}, `+networks+`}`,
					id, c.Label, c.Gateway))
			}
		}
		fmt.Fprintf(w, "[%s]", strings.Join(items, ","))
	case c.InspectHangs:
		e.mu.Unlock()
		<-r.Context().Done()
		e.mu.Lock()
	case c.InspectFails:
		http.Error(w, "layer does not exist", http.StatusInternalServerError)
	case exists:
		fmt.Fprintf(w, `{"Id": %q, "Name": "/%[1]s", "State": {"Status": "created"},
			"HostConfig": {"Memory": 9007199254740993},
			"Config": {"Image": "app", "Labels": {%q: "true"}, "ExposedPorts": {"80/tcp": {}, %q: {}}}, `+networks+`}`,
			id, c.Label, c.Port, c.Gateway)
	case r.URL.Path != "/_ping":
		http.NotFound(w, r)
	}
}
