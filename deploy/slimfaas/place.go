package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	local "github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/shared/cli"
)

// usual ports on this machine: the one for operators and the one for callers, of containers and of the local stack.
var usual = []int{30031, 30021}

const (
	// portWithin is how long a usual port may take to answer, tunnelWithin how long kubectl may take to open a tunnel.
	portWithin   = 2 * time.Second
	tunnelWithin = 30 * time.Second
)

// place is where the SlimFaas runs that a person means.
type place struct {
	environ   []string
	ports     []int
	namespace string // of Kubernetes; empty: not there

	lost <-chan struct{} // closed when the tunnel into the namespace has ended
}

// connect finds an edge: in the namespace that was named, at SLIMFAAS_URL, of the local stack that runs here, or on a usual port.
func (p *place) connect(ctx context.Context) (*cli.Edge, error) {
	address, key := cli.Variables(p.environ)
	if p.namespace != "" {
		address, lost, end, err := tunnel(ctx, p.namespace)
		if err != nil {
			return nil, err
		}
		p.lost = lost
		return cli.NewEdge(address, key, end)
	}
	if address != "" {
		return cli.NewEdge(address, key, nil)
	}
	switch stacks := here(ctx, p.environ); {
	case len(stacks) == 1:
		return cli.NewEdge(stacks[0].Status.URL, key, nil)
	case len(stacks) > 1:
		var all []string
		for _, s := range stacks {
			all = append(all, fmt.Sprintf("SLIMFAAS_URL=%s (%s)", s.Status.URL, s.Status.Name))
		}
		return nil, fmt.Errorf("several local stacks run here: choose one by %s", strings.Join(all, " or "))
	}
	for _, port := range p.ports {
		edge, err := cli.NewEdge(fmt.Sprintf("http://127.0.0.1:%d", port), key, nil)
		if err != nil {
			return nil, err
		}
		bounded, cancel := context.WithTimeout(ctx, portWithin)
		_, err = edge.Functions(bounded)
		cancel()
		if err == nil {
			return edge, nil
		}
		edge.Close()
	}
	return nil, errors.New("no SlimFaas runs on this machine: start one with `slimfaas up`, or name a namespace of Kubernetes with -n")
}

// here lists the local stacks of the working directory.
func here(ctx context.Context, environ []string) []local.Stack {
	dir, err := os.Getwd()
	if err != nil {
		return nil // a folder that is gone has no stack
	}
	return local.Running(ctx, dir, environ)
}

// forwarding is how kubectl says where a tunnel begins.
var forwarding = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// tunnel opens a way to the edges' port for operators, as kubectl's user. end closes it, and lost is closed when it has ended.
func tunnel(ctx context.Context, namespace string) (address string, lost <-chan struct{}, end func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	kubectl := exec.CommandContext(ctx, "kubectl", "-n", namespace, "port-forward", "--address", "127.0.0.1", "service/slimfaas-internal", ":5001")
	var complaint bytes.Buffer
	kubectl.Stderr = &complaint
	out, err := kubectl.StdoutPipe()
	if err == nil {
		err = kubectl.Start()
	}
	if err != nil {
		cancel()
		return "", nil, nil, fmt.Errorf("-n needs kubectl: %w", err)
	}
	read := make(chan struct{})
	end = func() {
		cancel()
		<-read
		_ = kubectl.Wait() // it was killed
	}
	late := time.AfterFunc(tunnelWithin, cancel)
	lines := bufio.NewReader(out)
	line, _ := lines.ReadString('\n') // of a kubectl that fails there is none
	inTime := late.Stop()
	go func() {
		defer close(read)
		_, _ = io.Copy(io.Discard, lines) // a line for each connection
	}()
	address = forwarding.FindString(line)
	if address != "" && inTime {
		return "http://" + address, read, end, nil
	}
	end()
	said := strings.Split(strings.TrimSpace(complaint.String()), "\n")
	why := said[len(said)-1] // the lines before are its attempts
	if !inTime {
		why = "kubectl opened no tunnel within " + tunnelWithin.String()
	}
	return "", nil, nil, fmt.Errorf("no SlimFaas can be reached in the namespace %s (-n names that of SlimFaas itself): %s", namespace, why)
}
