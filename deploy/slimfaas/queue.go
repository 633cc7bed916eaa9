package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
)

// cutQueueCommand returns the arguments for the queue program, if args are those of `slimfaas queue`. As in other
// commands, -n may stand anywhere.
func cutQueueCommand(args []string) (queueArgs []string, ok bool) {
	before, args := cutNamespaceFlag(args)
	if len(args) == 0 || args[0] != "queue" {
		return nil, false
	}
	between, args := cutNamespaceFlag(args[1:])
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return []string{"--help"}, true // instead of starting a node
	}
	return slices.Concat(args[:1], before, between, args[1:]), true
}

func cutNamespaceFlag(args []string) (flag, rest []string) {
	switch {
	case len(args) < 2 || !hasFlag(args[:1], "n", "namespace"):
		return nil, args
	case strings.Contains(args[0], "="):
		return args[:1], args[1:]
	default:
		return args[:2], args[2:]
	}
}

func hasFlag(args []string, names ...string) bool {
	return slices.ContainsFunc(args, func(arg string) bool {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		return strings.HasPrefix(arg, "-") && slices.Contains(names, name)
	})
}

// locateQueue points a command that only reads the queue at the local stack, unless the user has named another source.
func locateQueue(ctx context.Context, args, environ []string) ([]string, error) {
	isConfigured := slices.ContainsFunc(environ, func(variable string) bool {
		name, value, _ := strings.Cut(variable, "=")
		return value != "" && slices.Contains([]string{"QUEUE_SECRETS_DIR", "QUEUE_MEMBERS", "QUEUE_API_ADDRESS"}, name)
	})
	lacksFile := slices.Equal(args, []string{"backup"}) // the queue reports the usage error
	if isConfigured || lacksFile || !slices.Contains([]string{"backup", "status", "members"}, args[0]) ||
		hasFlag(args, "api", "secrets", "salvage", "n", "namespace", "h", "help") {
		return args, nil
	}
	connector := &edgeConnector{environ: environ, fallbackPorts: defaultPorts}
	chosen, err := connector.choose(ctx)
	if err != nil {
		return nil, err
	}
	const otherPlatforms = "for a backup on Kubernetes, add -n NAMESPACE; for containers, see " +
		"https://github.com/slimfaas/slimfaas/blob/main/docs/operations/queue.md"
	stack := chosen.stack
	switch {
	case stack == nil && chosen.url != "":
		return nil, local.WithServiceAdvice(
			errors.New("SLIMFAAS_URL does not name the local stack: unset it; " + otherPlatforms))
	case stack == nil:
		return nil, local.WithServiceAdvice(
			errors.New("no local stack is running: on a laptop, start it with `slimfaas up`; " + otherPlatforms))
	}
	var ports map[string]map[string]int
	content, err := os.ReadFile(filepath.Join(stack.Dir, "ports.json"))
	if err == nil {
		err = json.Unmarshal(content, &ports)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the ports of the local stack: %w", err)
	}
	var addresses []string
	for process, byPurpose := range ports {
		if strings.HasPrefix(process, "queue-") {
			addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", byPurpose["api"]))
		}
	}
	slices.Sort(addresses)
	secrets := filepath.Join(stack.Dir, "secrets")
	// With TLS, each process has a directory of its own, which remains if TLS is turned off again.
	nodeSecrets := filepath.Join(secrets, "queue-0")
	if _, err := os.Stat(nodeSecrets); err == nil && speaksTLS(ctx, addresses) {
		secrets = nodeSecrets
	}
	return slices.Concat(args[:1], []string{"--api", strings.Join(addresses, ","), "--secrets", secrets}, args[1:]), nil
}

// speaksTLS reports whether one of the addresses presents a certificate.
func speaksTLS(ctx context.Context, addresses []string) bool {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: portProbeTimeout}}
	return slices.ContainsFunc(addresses, func(address string) bool {
		conn, err := dialer.DialContext(ctx, "tcp", address)
		if err == nil {
			_ = conn.Close() // nothing was written
		}
		return err == nil || errors.As(err, new(*tls.CertificateVerificationError))
	})
}
