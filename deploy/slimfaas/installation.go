package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/deploy/internal/cli/up"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// installation is the SlimFaas that a command addresses. If all fields are empty, it is whatever listens on the default
// ports of this machine.
type installation struct {
	namespace string       // set for Kubernetes, which excludes the other fields
	url       string       // the address of an edge
	stack     *localTarget // set for a local stack
}

// localTarget is the local stack that a command addresses.
type localTarget struct {
	local.Stack
	url   string    // of an edge's internal port
	scope *up.Scope // nil if names are taken as they are

	// unknownNameErrs says, by resolved name, why the edge may not know it.
	unknownNameErrs map[string]error
	statusIsStale   bool // Processes has returned Status before
}

// choose returns the installation of this command, and selects it at the first call. In order, it uses the namespace,
// SLIMFAAS_URL, the local stack of the working directory, this user's systemd service, and the default ports. names are
// the command's arguments, because a qualified one selects the shared stack.
func (connector *edgeConnector) choose(ctx context.Context, names ...string) (*installation, error) {
	if connector.chosen != nil {
		return connector.chosen, nil
	}
	chosen := &installation{}
	address, _ := cli.EdgeFromEnv(connector.environ)
	switch {
	case connector.kubernetesNamespace != "":
		chosen.namespace = connector.kubernetesNamespace
	case address != "":
		chosen.url = address
		if chosen.stack = connector.findStackAt(ctx, address); chosen.stack != nil {
			chosen.url = chosen.stack.url
		}
	default:
		stack, err := connector.findStackOfDirectory(ctx, names)
		if err != nil {
			return nil, err
		}
		if stack != nil {
			chosen.url = stack.url
			chosen.stack = stack
		}
	}
	connector.chosen = chosen
	return chosen, nil
}

// chosenStack returns the local stack that choose has selected, or nil.
func (connector *edgeConnector) chosenStack() *localTarget {
	if connector.chosen == nil {
		return nil
	}
	return connector.chosen.stack
}

// findStackAt returns the local stack that listens on a value of SLIMFAAS_URL, or nil.
func (connector *edgeConnector) findStackAt(ctx context.Context, address string) *localTarget {
	port := loopbackPort(address)
	if port == 0 {
		return nil
	}
	scope := up.NewScope(up.WorkingDir(connector.environ), connector.environ)
	if shared, isRunning := local.OpenStack(ctx, scope.StackDir); isRunning {
		if isEdgePort(shared, port) {
			return newLocalTarget(shared, port, scope)
		}
		if project, ok := readStateFile[wire.LocalProjects](shared, statedir.ProjectsFile).Ports[port]; ok {
			return newLocalTarget(shared, 0, up.NewScope(project.Folder, connector.environ))
		}
	}
	for _, stack := range localStacks(ctx, connector.environ) {
		if isEdgePort(stack, port) {
			return newLocalTarget(stack, port, nil)
		}
	}
	for _, other := range scope.InDedicatedStacks() {
		if stack, isRunning := local.OpenStack(ctx, other.StackDir); isRunning && isEdgePort(stack, port) {
			return newLocalTarget(stack, port, nil)
		}
	}
	if service, isRunning := local.OpenService(ctx); isRunning && isEdgePort(service, port) {
		return newLocalTarget(service, port, nil)
	}
	return nil
}

// findStackOfDirectory returns the local stack for the working directory, or nil if there is none.
func (connector *edgeConnector) findStackOfDirectory(ctx context.Context, names []string) (*localTarget, error) {
	scope := up.NewScope(up.WorkingDir(connector.environ), connector.environ)
	if slices.ContainsFunc(names, scope.IsQualified) {
		if shared, isRunning := local.OpenStack(ctx, scope.StackDir); isRunning {
			return newLocalTarget(shared, 0, scope), nil
		}
	}
	stacks := localStacks(ctx, connector.environ)
	switch len(stacks) {
	case 0:
		// On a default port, the shared stack would get the name as it is, which may be another project's.
		isAmbiguous := func(name string) bool { return slices.Contains(scope.AmbiguousNames(), name) }
		if slices.ContainsFunc(names, isAmbiguous) && local.MayBeRunning(ctx, scope.StackDir) {
			return nil, errors.New("the local stack did not respond in time, so nothing was sent; try again")
		}
		if target := connector.findOnDefaultPorts(ctx, scope); target != nil {
			return target, nil
		}
		return findService(ctx), nil
	case 1:
		target := newLocalTarget(stacks[0], 0, nil)
		if target.Dir == scope.StackDir {
			target.scope = scope
		}
		return target, nil
	}
	var choices []string
	for _, s := range stacks {
		choices = append(choices, fmt.Sprintf("SLIMFAAS_URL=%s (%s)", s.Status.URL, s.Status.Name))
	}
	return nil, fmt.Errorf("several local stacks are running: select one with %s", strings.Join(choices, " or "))
}

// localStacks returns the running stacks for the working directory.
func localStacks(ctx context.Context, environ []string) []local.Stack {
	return local.FindRunningStacks(ctx, up.WorkingDir(environ), environ)
}

// findOnDefaultPorts returns the project's stack that connect would reach as a last resort, if there is one.
func (connector *edgeConnector) findOnDefaultPorts(ctx context.Context, shared *up.Scope) *localTarget {
	for _, scope := range shared.InDedicatedStacks() {
		stack, isRunning := local.OpenStack(ctx, scope.StackDir)
		for _, port := range connector.fallbackPorts {
			if isRunning && isEdgePort(stack, port) {
				return newLocalTarget(stack, port, scope)
			}
		}
	}
	return nil
}

// findService returns the stack of the systemd service if it runs as this user, and otherwise nil.
func findService(ctx context.Context) *localTarget {
	if stack, isRunning := local.OpenService(ctx); isRunning {
		return newLocalTarget(stack, 0, nil)
	}
	return nil
}

// newLocalTarget addresses the edge that listens on port, or else the first. It uses that edge's internal port,
// because no other serves this machine as an operator.
func newLocalTarget(stack local.Stack, port int, scope *up.Scope) *localTarget {
	target := &localTarget{Stack: stack, url: stack.Status.URL, scope: scope}
	portsByProcess := readPorts(stack)
	if internal := portsByProcess[cmp.Or(findEdgeOnPort(portsByProcess, port), "edge-0")]["internal"]; internal > 0 {
		target.url = "http://127.0.0.1:" + strconv.Itoa(internal)
	}
	return target
}

// isEdgePort reports whether one of a stack's edges listens on port.
func isEdgePort(stack local.Stack, port int) bool {
	return findEdgeOnPort(readPorts(stack), port) != "" || port == loopbackPort(stack.Status.URL)
}

// readPorts returns the ports of a stack's programs, by process and purpose.
func readPorts(stack local.Stack) map[string]map[string]int {
	return readStateFile[map[string]map[string]int](stack, "ports.json")
}

// findEdgeOnPort returns the name of the edge that listens on port, or "".
func findEdgeOnPort(portsByProcess map[string]map[string]int, port int) string {
	for process, byPurpose := range portsByProcess {
		if strings.HasPrefix(process, "edge-") && slices.Contains(slices.Collect(maps.Values(byPurpose)), port) {
			return process
		}
	}
	return ""
}

// parseAddress parses a value of SLIMFAAS_URL, whose scheme is optional. The result is empty if it is invalid.
func parseAddress(address string) *url.URL {
	if !strings.Contains(address, "://") {
		address = "//" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return &url.URL{}
	}
	return u
}

// loopbackPort returns the port of a value of SLIMFAAS_URL, or 0 if no local stack can have that address.
func loopbackPort(address string) int {
	u := parseAddress(address)
	if !slices.Contains([]string{"127.0.0.1", "::1", "localhost"}, u.Hostname()) {
		return 0
	}
	port, _ := strconv.Atoi(u.Port())
	return port
}

// isOnThisMachine reports whether a value of SLIMFAAS_URL can only lead to this machine.
func isOnThisMachine(address string) bool {
	host := strings.ToLower(parseAddress(address).Hostname())
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// readStateFile decodes a JSON file of a stack. It returns the zero value if the stack's release has no such file.
func readStateFile[T any](stack local.Stack, name string) (value T) {
	if text, err := os.ReadFile(filepath.Join(stack.Dir, name)); err == nil {
		_ = json.Unmarshal(text, &value)
	}
	return value
}
