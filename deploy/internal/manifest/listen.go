package manifest

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// HasEdgePort reports whether SlimFaas/Listen asks the edge to listen on port for the function.
func (f Function) HasEdgePort(port int) bool {
	return slices.ContainsFunc(f.Spec.Listen, func(p function.ListenPort) bool { return p.Port == port })
}

// HasHTTPPort reports whether SlimFaas/Listen has an HTTP port.
func (f Function) HasHTTPPort() bool {
	return slices.ContainsFunc(f.Spec.Listen, func(p function.ListenPort) bool { return !p.TCP })
}

// AcceptsHTTPPort reports whether WithHTTPPort may be used. It would expose a function that has only TCP ports, or
// that is closed because SlimFaas/Listen is mistyped.
func (f Function) AcceptsHTTPPort() bool {
	return !f.Spec.TCPOnly && !function.IsMistyped(f.Annotations, function.AnnotationListen)
}

// WithHTTPPort returns f with an HTTP port added to SlimFaas/Listen, unless that lists the port already.
func (f Function) WithHTTPPort(port int) Function {
	if f.HasEdgePort(port) {
		return f
	}
	f.Annotations = withDefaults(f.Annotations, nil) // a copy
	entries := userinput.SplitList(f.Annotations[function.AnnotationListen], nil)
	f.Annotations[function.AnnotationListen] = strings.Join(append(entries, strconv.Itoa(port)), ",")
	f.Spec, _ = function.Parse(f.Name, f.Annotations)
	return f
}

// CheckEdgePorts returns an error if SlimFaas/Listen cannot work on one machine, where the edge and the function
// share their ports.
func (f Function) CheckEdgePorts() error {
	ownPorts := []int{f.Spec.Port, f.Health.Port}
	if u, err := url.Parse(f.DebugURL); err == nil {
		port, _ := strconv.Atoi(u.Port()) // 0 without a debugUrl
		ownPorts = append(ownPorts, port)
	}
	for _, p := range f.Spec.Listen {
		if f.DebugURL != "" && (p.TCP || p.ReplicaPort != 0) {
			return fmt.Errorf("%s cannot be used with debugUrl, because SlimFaas forwards it only to a process that it "+
				"started: remove it from %s", p, function.AnnotationListen)
		}
		ownPorts = append(ownPorts, p.ReplicaPort)
	}
	if i := slices.IndexFunc(ownPorts, f.HasEdgePort); i >= 0 {
		return errors.New(DescribeEdgePortConflict(ownPorts[i]))
	}
	return nil
}

// DescribeEdgePortConflict tells the user what to do about a function that needs one of its own edge ports.
func DescribeEdgePortConflict(port int) string {
	return fmt.Sprintf("SlimFaas and the application cannot both listen on port %d: make the application listen on "+
		"$PORT ({port} in the manifest), or choose another port in %s or --port", port, function.AnnotationListen)
}
