package projects

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// A function without an HTTP port in SlimFaas/Listen gets an automatic one from this range, which lies below the
// ephemeral ports of Linux and macOS. automaticPortsFile remembers the port of each function name, and of each
// project directory that has one.
const (
	firstAutomaticPort = 31000
	automaticPortCount = 1000
	automaticPortsFile = "function-ports.json"
)

// portTable holds the ports that the edge opens for projects and their functions.
type portTable struct {
	opts        Options
	edges       *components.Edges
	clients     *clientSet
	claims      *nameClaims
	lifetimeCtx context.Context // done when the stack begins to stop

	edgePortsMu  sync.Mutex       // serializes reserveEdgePorts and reserveProjectPort
	portUsers    map[int]portUser // guarded by edgePortsMu
	projectPorts projectPorts
}

// edgePorts are the ports on which the edge listens for the functions of one project.
type edgePorts struct {
	reserved    []int          // to be returned to the stack's allocator
	automatic   map[string]int // the automatic ones among them, by function name
	unavailable map[int]bool   // declared ports that the edge cannot open
	notes       []string       // for the user
}

// reserveEdgePorts replaces the ports of p with those in the functions' SlimFaas/Listen, and adds an automatic HTTP
// port to each function that needs one. If a declared port is taken, it fails and changes nothing.
func (t *portTable) reserveEdgePorts(ctx context.Context, p *project, functions []manifest.Function) error {
	t.edgePortsMu.Lock()
	defer t.edgePortsMu.Unlock()
	if err := t.checkDeclaredPorts(ctx, p, functions, nil); err != nil {
		return err
	}
	kept := findPortsToKeep(p.ports.automatic, functions, t.edges.HoldsPort)
	keptPorts := slices.Collect(maps.Values(kept))
	t.releasePortsOf(p, keptPorts) // during a reload, the edge keeps listening on them
	p.ports = edgePorts{reserved: keptPorts, automatic: kept, unavailable: map[int]bool{}}
	result := &p.ports
	tryReserve := func(port int) bool {
		ok := t.tryReserveEdgePort(port)
		if ok {
			result.reserved = append(result.reserved, port)
		}
		return ok
	}
	for _, f := range functions {
		for _, listen := range f.Spec.Listen {
			if t.portUsers[listen.Port].project == nil {
				t.portUsers[listen.Port] = portUser{p, f.Name}
			}
			if tryReserve(listen.Port) {
				continue
			}
			result.unavailable[listen.Port] = true
			result.notes = append(result.notes, fmt.Sprintf("warning: %s, so it does not lead to %s: free it, or change %s",
				describeUnavailablePort(listen.Port), f.Name, function.AnnotationListen))
		}
	}
	if !t.edges.HasAutomaticPorts() {
		return nil
	}
	path := t.opts.StateDir.Path(automaticPortsFile)
	remembered := readAutomaticPorts(path)
	maps.DeleteFunc(remembered, func(name string, _ int) bool { return !t.clients.isRegistered(name) })
	for i, f := range functions {
		if !needsAutomaticPort(f) {
			continue
		}
		port, isKept := result.automatic[f.Name]
		if !isKept {
			port = chooseAutomaticPort(f.Name, remembered, func(port int) bool {
				return f.WithHTTPPort(port).CheckEdgePorts() == nil && tryReserve(port)
			})
		}
		switch usualPort := remembered[f.Name]; {
		case port == 0:
			continue
		case usualPort == 0:
			remembered[f.Name] = port
		case usualPort != port && isKept:
			result.notes = append(result.notes,
				fmt.Sprintf("%s keeps port %d until the project stops; its usual port is %d", f.Name, port, usualPort))
		case usualPort != port:
			result.notes = append(result.notes,
				fmt.Sprintf("%s, so %s uses port %d this time", describeUnavailablePort(usualPort), f.Name, port))
		}
		functions[i] = f.WithHTTPPort(port)
		result.automatic[f.Name] = port
		t.portUsers[port] = portUser{p, f.Name}
	}
	return writeAutomaticPorts(path, remembered)
}

func needsAutomaticPort(f manifest.Function) bool {
	return f.AcceptsHTTPPort() && !f.HasHTTPPort() && len(f.Spec.Listen) != function.MaxListenPorts
}

// findPortsToKeep returns those of the current automatic ports that a reload to functions leaves as they are. Even a
// substitute for the usual port stays, because a move would restart the function and cut off its clients.
func findPortsToKeep(current map[string]int, functions []manifest.Function, isOpen func(port int) bool) map[string]int {
	kept := map[string]int{}
	for _, f := range functions {
		port := current[f.Name]
		if port == 0 || !needsAutomaticPort(f) {
			continue
		}
		isDeclared := slices.ContainsFunc(functions, func(other manifest.Function) bool { return other.HasEdgePort(port) })
		if !isDeclared && f.WithHTTPPort(port).CheckEdgePorts() == nil && isOpen(port) {
			kept[f.Name] = port
		}
	}
	return kept
}

func (t *portTable) tryReserveEdgePort(port int) bool {
	// The edge may not have closed the port yet after the previous session.
	return t.edges.MayListenOn(port) && t.opts.Ports.Reserve(port, t.edges.HoldsPort)
}

func writeAutomaticPorts(path string, remembered map[string]int) error {
	text, err := json.MarshalIndent(remembered, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the functions' ports: %w", err)
	}
	return atomicfile.WriteSync(path, text)
}

// releaseEdgePorts undoes reserveEdgePorts.
func (t *portTable) releaseEdgePorts(p *project) {
	t.edgePortsMu.Lock()
	defer t.edgePortsMu.Unlock()
	t.releasePortsOf(p, nil)
}

// releasePortsOf is releaseEdgePorts for a caller that holds t.edgePortsMu. The kept ports stay reserved.
func (t *portTable) releasePortsOf(p *project, kept []int) {
	maps.DeleteFunc(t.portUsers, func(_ int, user portUser) bool { return user.project == p })
	for _, port := range p.ports.reserved {
		if !slices.Contains(kept, port) {
			t.opts.Ports.Release(port)
		}
	}
}

// chooseAutomaticPort returns the first port for which tryReserve succeeds, or 0. It tries the function's remembered
// port, and then those that no function remembers. The search starts at a hash of the name, so that separate stacks
// rarely want the same port.
func chooseAutomaticPort(name string, remembered map[string]int, tryReserve func(port int) bool) int {
	if port := remembered[name]; port > 0 && tryReserve(port) {
		return port
	}
	rememberedPorts := slices.Collect(maps.Values(remembered))
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(name)) // never fails
	for i := range automaticPortCount {
		port := firstAutomaticPort + (int(hash.Sum32()%automaticPortCount)+i)%automaticPortCount
		if !slices.Contains(rememberedPorts, port) && tryReserve(port) {
			return port
		}
	}
	return 0
}

// readAutomaticPorts returns the remembered ports by function name. Without a usable file they are chosen again.
func readAutomaticPorts(path string) map[string]int {
	var remembered map[string]int
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &remembered) != nil || remembered == nil {
		return map[string]int{}
	}
	return remembered
}

func describeUnavailablePort(port int) string {
	if holder := ports.DescribeListener(port); holder != "" {
		return fmt.Sprintf("port %d is in use by %s", port, holder)
	}
	return fmt.Sprintf("port %d is in use, or needs privileges", port)
}

// awaitEdgePorts waits until the edge listens on the functions' ports, for at most components.EdgeSyncTimeout. It
// returns the URLs of the open ports by function name, and a note about each port that stays closed.
func (t *portTable) awaitEdgePorts(
	ctx context.Context, functions []manifest.Function, reserved edgePorts,
) (urls map[string][]string, notes []string) {
	ctx, cancel := context.WithTimeout(ctx, components.EdgeSyncTimeout)
	defer cancel()
	urls = map[string][]string{}
	notes = reserved.notes
	for _, f := range functions {
		for _, p := range f.Spec.Listen {
			if reserved.unavailable[p.Port] {
				continue
			}
			if !t.awaitEdgePort(ctx, p.Port) {
				notes = append(notes, fmt.Sprintf("warning: port %d is not open for %s; %s says why",
					p.Port, f.Name, t.claims.suggester().Command("explain", f.Name)))
				continue
			}
			urls[f.Name] = append(urls[f.Name], t.edges.PortURL(p))
		}
	}
	return urls, notes
}

// awaitEdgePort waits until something listens on port, and reports whether that is the edge. It may also be an
// application that ignores $PORT. On a machine whose sockets cannot be listed, the port is assumed to open.
func (t *portTable) awaitEdgePort(ctx context.Context, port int) bool {
	const interval = 5 * time.Millisecond
	for {
		sockets, err := sockowner.ListListenersCached(interval / 2)
		if err != nil {
			return true
		}
		if slices.ContainsFunc(sockets, func(socket sockowner.Socket) bool { return socket.Port == port }) {
			return t.edges.HoldsPort(port)
		}
		if !notify.Sleep(ctx, interval) {
			return false
		}
	}
}

// isRegistered reports whether key is the name of a function or the directory of a project, running or not.
func (c *clientSet) isRegistered(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.names.entries, func(entry nameEntry) bool {
		return entry.ProjectDir == key || matchAssignedName(key)(entry)
	})
}
