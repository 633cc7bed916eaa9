package idlecheck

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// maxResponseBytes limits the body of a response, and separately its header.
	maxResponseBytes = 64 << 10
	// cpuWindow is the time over which CPU usage is averaged. Two checks must fit into the 10 seconds for which
	// `slimfaas sleep` asks for zero replicas.
	cpuWindow = 2 * time.Second
)

// UnsupportedCPU says that an orchestrator cannot measure CPU usage.
const UnsupportedCPU = "cpuBelow is not supported on this platform"

// transport opens a new connection for each check, and uses no proxy. Unlike a client, it follows no redirect.
var transport = &http.Transport{
	DisableKeepAlives:      true,
	DisableCompression:     true,
	MaxResponseHeaderBytes: maxResponseBytes,
}

var h2cTransport = probe.WithH2C(transport)

// Checker runs idle checks. It is safe for concurrent use.
type Checker struct {
	// CPU is nil if the orchestrator does not measure CPU time.
	CPU orchestrator.CPUMeter
}

// Check finds out whether a replica of the named function is idle.
func (c Checker) Check(
	ctx context.Context, name string, replica *orchestrator.Replica, spec *function.Specification,
) decide.IdleResult {
	check := spec.IdleCheck
	if check.HasUnknownField {
		return decide.IdleResult{Outcome: decide.IdleUnsupported, Reason: "it has an unknown field"}
	}
	result := decide.IdleResult{Outcome: decide.IdlePassed}
	if check.CPUBelow > 0 {
		result = c.checkCPU(ctx, name, replica, check)
	}
	if check.Path == "" || result.Outcome >= decide.IdleBusy {
		return result
	}
	if response := checkHTTP(ctx, replica, spec); response.Outcome > result.Outcome {
		result.Outcome = response.Outcome
		result.Reason = response.Reason
	}
	return result
}

func failed(format string, args ...any) decide.IdleResult {
	return decide.IdleResult{Outcome: decide.IdleFailed, Reason: fmt.Sprintf(format, args...)}
}

func busy(format string, args ...any) decide.IdleResult {
	return decide.IdleResult{Outcome: decide.IdleBusy, Reason: fmt.Sprintf(format, args...)}
}

// checkCPU compares the replica's mean CPU usage during cpuWindow with the threshold.
func (c Checker) checkCPU(
	ctx context.Context, name string, replica *orchestrator.Replica, check *function.IdleCheck,
) decide.IdleResult {
	percent, err := c.measureCPU(ctx, name, replica)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return decide.IdleResult{Outcome: decide.IdleUnsupported, Reason: UnsupportedCPU}
	case err != nil:
		return failed("its CPU usage cannot be measured: %v", err)
	}
	result := decide.IdleResult{Outcome: decide.IdlePassed}
	if percent >= check.CPUBelow {
		result = busy("its CPU usage is not below %g%%", check.CPUBelow)
	}
	result.Measurement = fmt.Sprintf("CPU usage %.1f%%", percent)
	return result
}

// measureCPU returns the replica's CPU usage in percent of one core.
func (c Checker) measureCPU(ctx context.Context, name string, replica *orchestrator.Replica) (float64, error) {
	if c.CPU == nil {
		return 0, errors.ErrUnsupported
	}
	before, err := c.CPU.CPUTime(ctx, name, replica.Instance)
	if err != nil {
		return 0, err
	}
	if !notify.Sleep(ctx, cpuWindow) {
		return 0, ctx.Err()
	}
	after, err := c.CPU.CPUTime(ctx, name, replica.Instance)
	if err != nil {
		return 0, err
	}
	// The time is a sum over processes, so it can decrease when one of them exits.
	if after.Used < before.Used || !after.At.After(before.At) {
		return 0, errors.New("its processes changed during the measurement")
	}
	return 100 * float64(after.Used-before.Used) / float64(after.At.Sub(before.At)), nil
}

// checkHTTP sends the check's request to the replica and judges the response.
func checkHTTP(ctx context.Context, replica *orchestrator.Replica, spec *function.Specification) decide.IdleResult {
	check := spec.IdleCheck
	address, err := replicaAddress(replica, check.Port)
	if err != nil {
		return failed("%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, check.Timeout)
	defer cancel()
	label := check.DescribeRequest()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+check.Path, http.NoBody)
	if err != nil {
		return failed("%s is not a valid request", label)
	}
	request.Header.Set("User-Agent", "SlimFaas (idle check)")
	for name, value := range check.Headers {
		if strings.EqualFold(name, "Host") {
			request.Host = value
			continue
		}
		request.Header.Set(name, value)
	}
	roundTripper := transport
	if spec.H2C && (check.Port == 0 || check.Port == int(replica.Ports[0])) {
		roundTripper = h2cTransport
	}
	response, err := roundTripper.RoundTrip(request)
	if err != nil {
		return failed("%s %s", label, describeError(ctx, err, check.Timeout))
	}
	defer response.Body.Close()
	switch status, encoding := response.StatusCode, response.Header.Get("Content-Encoding"); {
	case status >= 300 && status < 400:
		return failed("%s returned %d, and redirects are not followed", label, status)
	case status < 200 || status > 299 || status == http.StatusPartialContent:
		return failed("%s returned %d", label, status)
	case encoding != "" && !strings.EqualFold(encoding, "identity"): // notContains would find nothing in it
		return failed("%s returned a compressed response", label)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	switch {
	case check.NotContains != "" && bytes.Contains(body, []byte(check.NotContains)):
		return busy("the response to %s contains %s", label, check.NotContains)
	case err != nil:
		return failed("%s %s", label, describeError(ctx, err, check.Timeout))
	case len(body) > maxResponseBytes:
		return failed("%s returned more than 64 KiB", label)
	case !bytes.Contains(body, []byte(check.Contains)):
		return busy("the response to %s does not contain %s", label, check.Contains)
	}
	return decide.IdleResult{Outcome: decide.IdlePassed}
}

// replicaAddress returns the address of a replica's port, or of its port for calls if port is 0. A pod on its
// node's network owns only the ports that it declares. On a laptop, the supervisor reports a replica's address only
// after verifying that the port is the replica's own.
func replicaAddress(replica *orchestrator.Replica, port int) (string, error) {
	switch {
	case replica.Host == "" || len(replica.Ports) == 0:
		return "", errors.New("the replica has no address")
	case port != 0 && replica.HasSharedAddress && !slices.Contains(replica.Ports, uint32(port)):
		return "", fmt.Errorf("the pod uses its node's network, and port %d is not one of its container ports", port)
	}
	return net.JoinHostPort(replica.Host, strconv.Itoa(cmp.Or(port, int(replica.Ports[0])))), nil
}

// describeError says how a request failed. It never quotes err, because errors of net/http may include parts of
// the response.
func describeError(ctx context.Context, err error, timeout time.Duration) string {
	switch {
	case ctx.Err() != nil:
		return "timed out after " + userinput.FormatDuration(timeout)
	case errors.Is(err, syscall.ECONNREFUSED):
		return "failed: connection refused"
	}
	return "got no complete HTTP response"
}
