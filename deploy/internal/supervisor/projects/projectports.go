package projects

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// projectPorts are the ports on which the first edge translates declared names. A project gets one with its first
// renamed function or job, and a second one if it also has an untrusted function. It keeps them until it stops.
type projectPorts struct {
	mu      sync.Mutex // held until the edge has applied a change
	numbers map[projectPort]int
	written []byte // the content of statedir.ProjectsFile
}

// projectPort identifies one of a project's ports.
type projectPort struct {
	dir            string
	isForUntrusted bool
}

// publishNames tells commands and the edge which names p declares now, and opens the ports that its functions need.
func (t *portTable) publishNames(ctx context.Context, p *project, functions []manifest.Function) error {
	dir := p.request.Folder
	if err := t.clients.retireUnusedNames(dir); err != nil {
		return err
	}
	t.projectPorts.mu.Lock()
	defer t.projectPorts.mu.Unlock()
	names := renamedIn(t.clients.registeredNames(), dir)
	trusted := projectPort{dir: dir}
	untrusted := projectPort{
		dir:            dir,
		isForUntrusted: true,
	}
	if len(names.Functions)+len(names.Jobs) > 0 {
		if err := t.reserveProjectPort(trusted); err != nil {
			return err
		}
	}
	port := t.projectPorts.numbers[trusted]
	if port != 0 && slices.ContainsFunc(functions, manifest.Function.IsUntrusted) {
		if err := t.reserveProjectPort(untrusted); err != nil {
			return err
		}
	}
	t.opts.Fleet.SetAmbiguousNames(t.claims.suggester().AmbiguousNames)
	hasChanged, err := t.writeProjects()
	if err != nil || (!hasChanged && port == 0) {
		return err
	}
	portErrors, err := t.edges.ReloadProjects(ctx)
	if err != nil || port == 0 {
		return err
	}
	if reason := cmp.Or(portErrors[port], portErrors[t.projectPorts.numbers[untrusted]]); reason != "" {
		return fmt.Errorf("opening the project's port: %s; run the command again", reason)
	}
	if p.url() == "" {
		p.portURL.Store(t.edges.URLOfPort(port))
		for _, r := range p.processes { // those that run have the stack's URL
			r.RequestRestart()
		}
	}
	return nil
}

// untrustedURL returns the URL of the port for p's untrusted functions, or "" if it has none.
func (t *portTable) untrustedURL(p *project) string {
	t.projectPorts.mu.Lock()
	defer t.projectPorts.mu.Unlock()
	port := t.projectPorts.numbers[projectPort{
		dir:            p.request.Folder,
		isForUntrusted: true,
	}]
	if port == 0 {
		return ""
	}
	return t.edges.URLOfPort(port)
}

// closeUnusedProjectPorts closes the ports of the projects that have stopped.
func (t *portTable) closeUnusedProjectPorts() {
	if t.lifetimeCtx.Err() != nil {
		return
	}
	t.projectPorts.mu.Lock()
	defer t.projectPorts.mu.Unlock()
	for key, port := range t.projectPorts.numbers {
		if !t.clients.isRunning(key.dir) {
			delete(t.projectPorts.numbers, key)
			defer t.opts.Ports.Release(port) // once the edge has closed it
		}
	}
	hasChanged, err := t.writeProjects()
	if hasChanged {
		ctx, cancel := context.WithTimeout(t.lifetimeCtx, components.UnpublishTimeout)
		defer cancel()
		_, err = t.edges.ReloadProjects(ctx)
	}
	if err != nil {
		t.opts.Log.Warn("project port not closed", "err", err)
	}
}

// reserveProjectPort gives key a number if it has none: the project's usual one, or another if that is taken.
// projectPorts.mu must be held.
func (t *portTable) reserveProjectPort(key projectPort) error {
	if t.projectPorts.numbers[key] != 0 {
		return nil
	}
	t.edgePortsMu.Lock()
	defer t.edgePortsMu.Unlock()
	path := t.opts.StateDir.Path(automaticPortsFile)
	remembered := readAutomaticPorts(path)
	port := chooseAutomaticPort(key.dir, remembered, t.tryReserveEdgePort)
	if port == 0 {
		return errors.New("another project has the same names, and no port is free to tell them apart: " +
			"run `slimfaas up --isolated`")
	}
	t.projectPorts.numbers[key] = port
	remembered[key.dir] = cmp.Or(remembered[key.dir], port)
	return writeAutomaticPorts(path, remembered)
}

// writeProjects brings the edge's file up to date. Once clients can join, projectPorts.mu must be held.
func (t *portTable) writeProjects() (hasChanged bool, err error) {
	entries := t.clients.registeredNames()
	projects := wire.LocalProjects{Ports: map[int]wire.LocalProject{}, AmbiguousNames: t.claims.suggester().AmbiguousNames}
	for key, port := range t.projectPorts.numbers {
		names := renamedIn(entries, key.dir)
		names.IsForUntrusted = key.isForUntrusted
		projects.Ports[port] = names
	}
	text, err := json.MarshalIndent(projects, "", "  ")
	if err != nil {
		return false, fmt.Errorf("encoding the projects' ports: %w", err)
	}
	if bytes.Equal(text, t.projectPorts.written) {
		return false, nil
	}
	if err := atomicfile.Write(t.opts.StateDir.Path(statedir.ProjectsFile), text); err != nil {
		return false, err
	}
	t.projectPorts.written = text
	return true, nil
}

// renamedIn returns the functions and jobs that a project declares, and that run under other names.
func renamedIn(entries []nameEntry, dir string) wire.LocalProject {
	p := wire.LocalProject{
		Folder:    dir,
		Functions: map[string]string{},
		Jobs:      map[string]string{},
		Hosts:     map[string]string{},
	}
	for _, entry := range entries {
		switch {
		case entry.ProjectDir != dir || entry.IsRetired || entry.Name == entry.DeclaredName:
		case entry.Kind == functionKind:
			p.Functions[entry.DeclaredName] = entry.Name
			if host := manifest.LocalhostName(entry.DeclaredName); host != "" {
				p.Hosts[host] = manifest.LocalhostName(entry.Name)
			}
		case entry.Kind == jobKind:
			p.Jobs[entry.DeclaredName] = entry.Name
		}
	}
	return p
}

// isRunning reports whether a project uses any name.
func (c *clientSet) isRunning(dir string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	inUse := slices.Collect(maps.Keys(c.sessionByName))
	return slices.ContainsFunc(inUse, func(entry nameEntry) bool { return entry.ProjectDir == dir })
}
