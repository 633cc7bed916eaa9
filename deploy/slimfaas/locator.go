package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/edge/cli"
)

// defaultPorts are the internal port (for operators and trusted callers) and the public port of an edge on
// this machine. The edge may run in a container or in a local stack, which is the set of processes that
// `slimfaas up` starts.
var defaultPorts = []int{30031, 30021}

// tunnelTimeout limits the start of `kubectl port-forward`.
const tunnelTimeout = 30 * time.Second

// portProbeTimeout limits a request to a default port. Tests extend it.
var portProbeTimeout = 2 * time.Second

// edgeConnector finds and connects to the edge that a command should talk to. For Kubernetes, it opens a tunnel with
// `kubectl port-forward`. It is also the cli.Platform of the commands.
type edgeConnector struct {
	environ             []string
	fallbackPorts       []int
	kubernetesNamespace string // from the -n flag; only choose reads it

	tunnelClosed <-chan struct{} // closed when the port-forward into the namespace ends
	chosen       *installation   // set by choose
}

// connect returns a client for an edge of the command's installation.
func (connector *edgeConnector) connect(ctx context.Context) (*cli.Edge, error) {
	chosen, err := connector.choose(ctx)
	if err != nil {
		return nil, err
	}
	_, apiKey := cli.EdgeFromEnv(connector.environ)
	switch {
	case chosen.namespace != "":
		address, closed, stop, err := openTunnel(ctx, chosen.namespace)
		if err != nil {
			return nil, err
		}
		connector.tunnelClosed = closed
		// The last argument is called when the client is closed.
		edge, err := cli.NewEdge(address, apiKey, stop)
		if err == nil {
			edge.Pods = podLogs{edge: edge, ownNamespace: chosen.namespace}
		}
		return edge, err
	case chosen.url != "":
		edge, err := cli.NewEdge(chosen.url, apiKey, nil)
		if err == nil && chosen.stack != nil {
			edge.Processes = processLogs{chosen.stack.Dir}
		}
		return edge, err
	}
	for _, port := range connector.fallbackPorts {
		edge, err := cli.NewEdge(fmt.Sprintf("http://127.0.0.1:%d", port), apiKey, nil)
		if err != nil {
			return nil, err
		}
		probeCtx, cancel := context.WithTimeout(ctx, portProbeTimeout)
		_, err = edge.Functions(probeCtx)
		cancel()
		if err == nil {
			return edge, nil
		}
		edge.Close()
	}
	return nil, local.WithServiceAdvice(errors.New(
		"SlimFaas is not running on this machine: start it with `slimfaas up`, " +
			"or select another installation with -n NAMESPACE (Kubernetes) or SLIMFAAS_URL"))
}

// forwardedAddress matches the local address in the output of `kubectl port-forward`.
var forwardedAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// openTunnel forwards a local port to the edges' internal port, with the user's kubectl credentials. stop
// ends the tunnel, and closed is closed once it has ended for any reason.
func openTunnel(
	ctx context.Context, namespace string,
) (address string, closed <-chan struct{}, stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	kubectl := exec.CommandContext(ctx, "kubectl", "-n", namespace, "port-forward", "--address", "127.0.0.1",
		"service/slimfaas-internal", ":5001")
	var stderr bytes.Buffer
	kubectl.Stderr = &stderr
	out, err := kubectl.StdoutPipe()
	if err == nil {
		err = kubectl.Start()
	}
	if err != nil {
		cancel()
		return "", nil, nil, fmt.Errorf("-n requires kubectl: %w", err)
	}
	outputDone := make(chan struct{})
	stop = func() {
		cancel()
		<-outputDone
		_ = kubectl.Wait() // the error only says that kubectl was killed
	}
	timeout := time.AfterFunc(tunnelTimeout, cancel)
	lines := bufio.NewReader(out)
	line, _ := lines.ReadString('\n') // empty if kubectl fails
	beforeTimeout := timeout.Stop()
	go func() {
		defer close(outputDone)
		_, _ = io.Copy(io.Discard, lines) // kubectl prints a line per connection
	}()
	address = forwardedAddress.FindString(line)
	if address != "" && beforeTimeout {
		return "http://" + address, outputDone, stop, nil
	}
	stop()
	errorLines := strings.Split(strings.TrimSpace(stderr.String()), "\n")
	reason := errorLines[len(errorLines)-1] // earlier lines are about retries
	if !beforeTimeout {
		reason = "kubectl port-forward timed out after " + tunnelTimeout.String()
	}
	return "", nil, nil,
		fmt.Errorf("cannot reach SlimFaas in namespace %s (-n is the namespace in which SlimFaas is installed): %s",
			namespace, reason)
}
