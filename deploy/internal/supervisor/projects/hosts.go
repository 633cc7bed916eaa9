package projects

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/function"
)

// findHostHolders returns, for each entry of the functions' SlimFaas/Host that leads to another function, the name of
// that function and a note for the user.
func (m *Manager) findHostHolders(
	ctx context.Context, functions []manifest.Function, environ []string,
) (holders map[string]string, notes []string) {
	claimants := map[function.HostPath][]string{}
	_, workloads := m.opts.Fleet.Status()
	for _, w := range workloads {
		spec, _ := function.Parse(w.Name, w.Annotations)
		for _, entry := range spec.HostEntries() {
			claimants[entry] = append(claimants[entry], w.Name)
		}
	}
	holders = map[string]string{}
	for _, f := range functions {
		for _, entry := range f.Spec.HostEntries() {
			i := slices.IndexFunc(claimants[entry], func(rival string) bool {
				return rival != f.Name && m.mayHoldHost(ctx, rival, entry, environ)
			})
			if i < 0 {
				continue
			}
			holder := claimants[entry][i]
			holders[entry.String()] = holder
			projectDir := cmp.Or(statedir.ProjectDirOf(m.clients.registeredNames(), holder), "this stack")
			notes = append(notes, fmt.Sprintf("warning: %s leads to %s, which had it first, and not to %s",
				entry, describeFunction(holder, projectDir), f.Name))
		}
	}
	return holders, notes
}

// mayHoldHost reports whether the scaler has given an entry of SlimFaas/Host to a function. If the edge does not say,
// the result is true, so that no address of another project is printed.
func (m *Manager) mayHoldHost(ctx context.Context, name string, entry function.HostPath, environ []string) bool {
	edge, err := m.edges.OperatorClient(environ)
	if err != nil {
		return true
	}
	defer edge.Close()
	var activity struct {
		Settings struct {
			Hosts []string `json:"Hosts"`
		} `json:"Settings"`
	}
	err = edge.DoJSON(ctx, http.MethodGet, "/activity/"+name, nil, &activity)
	return err != nil || slices.Contains(activity.Settings.Hosts, entry.String())
}
