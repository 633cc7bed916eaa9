package supervisor

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/atomicfile"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// A function without an HTTP port in SlimFaas/Listen gets an automatic one from this range, which lies below the
// ephemeral ports of Linux and macOS. automaticPortsFile remembers the port of each function name, and of each
// project directory that has one.
const (
	firstAutomaticPort = 31000
	automaticPortCount = 1000
	automaticPortsFile = "function-ports.json"
)

// edgePorts are the ports on which the edge listens for the functions of one project.
type edgePorts struct {
	reserved    []int          // to be returned to the stack's allocator
	automatic   map[string]int // the automatic ones among them, by function name
	unavailable map[int]bool   // declared ports that the edge cannot open
	notes       []string       // for the user
}

// reserveEdgePorts replaces the ports of p with those in the functions' SlimFaas/Listen, and adds an automatic HTTP
// port to each function that needs one. If a declared port is taken, it fails and changes nothing.
func (s *stack) reserveEdgePorts(ctx context.Context, p *project, functions []manifest.Function) error {
	s.edgePortsMu.Lock()
	defer s.edgePortsMu.Unlock()
	if err := s.checkDeclaredPorts(ctx, p, functions, nil); err != nil {
		return err
	}
	kept := findPortsToKeep(p.ports.automatic, functions, s.isHeldByEdge)
	keptPorts := slices.Collect(maps.Values(kept))
	s.releasePortsOf(p, keptPorts) // during a reload, the edge keeps listening on them
	p.ports = edgePorts{reserved: keptPorts, automatic: kept, unavailable: map[int]bool{}}
	result := &p.ports
	tryReserve := func(port int) bool {
		ok := s.tryReserveEdgePort(port)
		if ok {
			result.reserved = append(result.reserved, port)
		}
		return ok
	}
	for _, f := range functions {
		for _, listen := range f.Spec.Listen {
			if s.portUsers[listen.Port].project == nil {
				s.portUsers[listen.Port] = portUser{p, f.Name}
			}
			if tryReserve(listen.Port) {
				continue
			}
			result.unavailable[listen.Port] = true
			result.notes = append(result.notes, fmt.Sprintf("warning: %s, so it does not lead to %s: free it, or change %s",
				describeUnavailablePort(listen.Port), f.Name, function.AnnotationListen))
		}
	}
	if !s.plan.hasAutomaticPorts() {
		return nil
	}
	path := s.plan.stateDir.path(automaticPortsFile)
	remembered := readAutomaticPorts(path)
	maps.DeleteFunc(remembered, func(name string, _ int) bool { return !s.clients.isRegistered(name) })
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
		s.portUsers[port] = portUser{p, f.Name}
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

func (s *stack) tryReserveEdgePort(port int) bool {
	// The edge may not have closed the port yet after the previous session.
	return s.plan.listenPorts().Contains(port) && s.portAllocator.Reserve(port, s.isHeldByEdge)
}

func writeAutomaticPorts(path string, remembered map[string]int) error {
	text, err := json.MarshalIndent(remembered, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the functions' ports: %w", err)
	}
	return atomicfile.WriteSync(path, text)
}

// releaseEdgePorts undoes reserveEdgePorts.
func (s *stack) releaseEdgePorts(p *project) {
	s.edgePortsMu.Lock()
	defer s.edgePortsMu.Unlock()
	s.releasePortsOf(p, nil)
}

// releasePortsOf is releaseEdgePorts for a caller that holds s.edgePortsMu. The kept ports stay reserved.
func (s *stack) releasePortsOf(p *project, kept []int) {
	maps.DeleteFunc(s.portUsers, func(_ int, user portUser) bool { return user.project == p })
	for _, port := range p.ports.reserved {
		if !slices.Contains(kept, port) {
			s.portAllocator.Release(port)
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

// isHeldByEdge reports whether an edge of this stack listens on port.
func (s *stack) isHeldByEdge(port int) bool {
	sockets, _ := ports.ListListenersCached(0) // after an error, no port is known to be held
	return slices.ContainsFunc(sockets, func(socket ports.Socket) bool {
		if socket.Port != port {
			return false
		}
		pid, _ := ports.FindOwner(socket)
		stateDir, name := process.ReadMark(pid)
		return stateDir == s.plan.stateDir.dir && strings.HasPrefix(name, "edge-")
	})
}

// awaitEdgePorts waits until the edge listens on the functions' ports, for at most edgeSyncTimeout. It returns the
// URLs of the open ports by function name, and a note about each port that stays closed.
func (s *stack) awaitEdgePorts(
	ctx context.Context, functions []manifest.Function, reserved edgePorts,
) (urls map[string][]string, notes []string) {
	ctx, cancel := context.WithTimeout(ctx, edgeSyncTimeout)
	defer cancel()
	urls = map[string][]string{}
	notes = reserved.notes
	for _, f := range functions {
		for _, p := range f.Spec.Listen {
			if reserved.unavailable[p.Port] {
				continue
			}
			if !s.awaitEdgePort(ctx, p.Port) {
				notes = append(notes, fmt.Sprintf("warning: port %d is not open for %s; %s says why",
					p.Port, f.Name, s.suggester().Command("explain", f.Name)))
				continue
			}
			urls[f.Name] = append(urls[f.Name], s.plan.portURL(p))
		}
	}
	return urls, notes
}

// awaitEdgePort waits until something listens on port, and reports whether that is the edge. It may also be an
// application that ignores $PORT. On a machine whose sockets cannot be listed, the port is assumed to open.
func (s *stack) awaitEdgePort(ctx context.Context, port int) bool {
	const interval = 5 * time.Millisecond
	for {
		sockets, err := ports.ListListenersCached(interval / 2)
		if err != nil {
			return true
		}
		if slices.ContainsFunc(sockets, func(socket ports.Socket) bool { return socket.Port == port }) {
			return s.isHeldByEdge(port)
		}
		if !notify.Sleep(ctx, interval) {
			return false
		}
	}
}

// portURL returns the URL of a function's port. The edge opens it on the host of its public address, without TLS.
func (p launchPlan) portURL(port function.ListenPort) string {
	host, _, _ := net.SplitHostPort(p.publicAddress(0))
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	address := net.JoinHostPort(host, strconv.Itoa(port.Port))
	if port.TCP {
		return "tcp://" + address
	}
	return "http://" + address
}

// hasAutomaticPorts reports whether functions get an HTTP port without asking. The edge opens such ports on the host
// of its public address, and nothing may be opened to the network unasked. Several edges cannot share a port.
func (p launchPlan) hasAutomaticPorts() bool {
	return p.cluster.Edges == 1 && p.isLoopbackOnly()
}

// listenPorts returns the ports that the functions of `slimfaas up` may ask for: all but those of the components.
func (p launchPlan) listenPorts() (ranges function.PortRanges) {
	const maxPort = 65535
	excluded := []int{maxPort + 1}
	for _, portByPurpose := range p.ports {
		excluded = slices.AppendSeq(excluded, maps.Values(portByPurpose))
	}
	slices.Sort(excluded)
	first := 1
	for _, port := range excluded {
		if port > first {
			ranges = append(ranges, function.PortRange{First: first, Last: port - 1})
		}
		first = port + 1
	}
	return ranges
}

// isRegistered reports whether key is the name of a function or the directory of a project, running or not.
func (c *clientSet) isRegistered(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.names.entries, func(entry nameEntry) bool {
		return entry.ProjectDir == key || matchAssignedName(key)(entry)
	})
}
