// Package ports chooses the TCP ports of a local stack.
//
// SlimFaas' own processes get their ports from a Block, a range of ports reserved for one stack. A port is
// either fixed, and must then be free, or chosen automatically and kept across restarts in ports.json.
// Functions get their ports from an Allocator.
package ports

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// Assignments maps a process name and a purpose, such as "edge-0" and "admin", to a port. It is the content
// of ports.json.
type Assignments map[string]map[string]int

// Request asks for one port.
type Request struct {
	Process       string // such as "edge-0"
	Purpose       string // what the port is for, such as "admin"
	FixedPort     int    // the required port; 0 allows any free one
	PreferredPort int    // if FixedPort is 0, the port at which the search starts; 0 means no preference
}

// BusyError reports that another process listens on a fixed port.
type BusyError struct {
	Port     int
	NeededBy string // what the port was requested for, such as "edge-0 (public)"
	Holder   string // the listening process; empty if it is not visible to this user
}

func (e *BusyError) Error() string {
	holder := e.Holder
	if holder == "" {
		holder = "a process of another user"
	}
	return fmt.Sprintf("port %d for %s is in use by %s", e.Port, e.NeededBy, holder)
}

// AssignPorts assigns a port to each request and stores the result at path. In order of precedence, a request gets
// its fixed port, a port near its preferred one, its previous port if that is free and in the block, or any
// free port, starting with those of the block. Ports for which avoid returns true are not chosen. All busy
// fixed ports are reported in one error.
func (b *Block) AssignPorts(path string, requests []Request, avoid func(port int) bool) (Assignments, error) {
	previousPorts, err := readAssignments(path)
	if err != nil {
		return nil, err
	}
	assignedPorts, taken := Assignments{}, map[int]bool{}
	assign := func(req Request, port int) {
		if assignedPorts[req.Process] == nil {
			assignedPorts[req.Process] = map[string]int{}
		}
		assignedPorts[req.Process][req.Purpose] = port
		taken[port] = true
	}
	var busyErrs []error
	for _, req := range requests {
		if req.FixedPort == 0 {
			continue
		}
		if !isFree(req.FixedPort) {
			busyErrs = append(busyErrs, &BusyError{
				Port:     req.FixedPort,
				NeededBy: req.Process + " (" + req.Purpose + ")",
				Holder:   DescribeListener(req.FixedPort),
			})
		}
		assign(req, req.FixedPort)
	}
	if len(busyErrs) > 0 {
		return nil, errors.Join(busyErrs...)
	}
	// portLocks reserves single ports against the user's other stacks, even while nothing listens on them.
	if err := b.portLocks.open(); err != nil {
		return nil, err
	}
	for port := range taken {
		b.portLocks.setLock(port, unix.F_WRLCK) // a fixed port is used even if the lock fails
	}
	tryClaim := func(port int) bool { return port > 0 && !taken[port] && !avoid(port) && b.portLocks.tryClaim(port) }
	assignPreferredPorts(requests, assignedPorts, tryClaim, assign)
	var unassigned []Request
	for _, req := range requests {
		if assignedPorts[req.Process][req.Purpose] > 0 {
			continue
		}
		if port := previousPorts[req.Process][req.Purpose]; b.contains(port) && tryClaim(port) {
			assign(req, port)
		} else {
			unassigned = append(unassigned, req)
		}
	}
	low, high := stackPortRange()
	candidatePort := b.firstPort
	for _, req := range unassigned {
		triedCount := 0
		for ; !tryClaim(candidatePort) && triedCount <= high-low; triedCount++ {
			candidatePort = nextPort(candidatePort, low, high)
		}
		if triedCount > high-low {
			return nil, fmt.Errorf("choosing a port for %s (%s): none is free between %d and %d",
				req.Process, req.Purpose, low, high)
		}
		assign(req, candidatePort)
	}
	return assignedPorts, writeAssignments(path, assignedPorts)
}

// nextPort returns the port after port, wrapping around from high to low.
func nextPort(port, low, high int) int {
	if port >= high {
		return low
	}
	return port + 1
}

// stackPortRange returns the ports from which blocks are taken. They lie just below the system's ephemeral
// range, in which an outgoing connection could take a port while the stack is stopped.
func stackPortRange() (low, high int) {
	high = 32767
	if proc, err := procfs.NewDefaultFS(); err == nil {
		ephemeral, err := proc.SysctlInts("net.ipv4.ip_local_port_range")
		if err == nil && len(ephemeral) == 2 && ephemeral[0] > 20000 {
			high = ephemeral[0] - 1
		}
	}
	return max(10000, high-12000), high
}

func readAssignments(path string) (Assignments, error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Assignments{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the chosen ports: %w", err)
	}
	assignedPorts := Assignments{}
	if err := json.Unmarshal(content, &assignedPorts); err != nil {
		return Assignments{}, nil // the file is corrupt, so choose new ports
	}
	return assignedPorts, nil
}

func writeAssignments(path string, assignedPorts Assignments) error {
	content, err := json.MarshalIndent(assignedPorts, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the chosen ports: %w", err)
	}
	if err := atomicfile.WriteSync(path, append(content, '\n')); err != nil {
		return fmt.Errorf("saving the chosen ports: %w", err)
	}
	return nil
}

// String lists the assignments in sorted order, for messages.
func (a Assignments) String() string {
	var parts []string
	for _, process := range slices.Sorted(maps.Keys(a)) {
		for _, purpose := range slices.Sorted(maps.Keys(a[process])) {
			parts = append(parts, fmt.Sprintf("%s.%s=%d", process, purpose, a[process][purpose]))
		}
	}
	return strings.Join(parts, " ")
}
