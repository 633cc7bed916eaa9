package faults

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// link is one end of a connection on loopback.
type link struct{ localPort, remotePort int }

// forEachLink calls visit with a duplicate of each connected socket of the edges, queue nodes and scalers.
func forEachLink(t *testing.T, c *cluster.Cluster, visit func(program string, l link, fd int)) {
	forEachSocket(t, c, func(program string, l link, fd int) {
		if l.remotePort != 0 {
			visit(program, l, fd)
		}
	})
}

// forEachSocket is like forEachLink, but also visits listeners, whose remotePort is 0.
func forEachSocket(t *testing.T, c *cluster.Cluster, visit func(program string, l link, fd int)) {
	portOf := func(address unix.Sockaddr, _ error) int {
		if a, ok := address.(*unix.SockaddrInet4); ok {
			return a.Port
		}
		return 0
	}
	for _, program := range slices.Concat(c.Names("edge-"), c.Names("queue-"), c.Names("scaler-")) {
		pid := c.PID(program)
		process, err := unix.PidfdOpen(pid, 0)
		harness.Must(t, err)
		defer unix.Close(process)
		entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		harness.Must(t, err)
		for _, entry := range entries {
			number, _ := strconv.Atoi(entry.Name())
			fd, err := unix.PidfdGetfd(process, number, 0)
			if errors.Is(err, os.ErrPermission) {
				t.Skip("no permission to duplicate the sockets of a child process")
			}
			if err != nil {
				continue // closed meanwhile
			}
			if l := (link{portOf(unix.Getsockname(fd)), portOf(unix.Getpeername(fd))}); l.localPort != 0 {
				visit(program, l, fd)
			}
			unix.Close(fd)
		}
	}
}

// dropAllPackets makes a socket ignore its input.
func dropAllPackets(t *testing.T, fd int) {
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	harness.Must(t, unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll))
}

// internalLinks names both ends of every connection between two programs, such as "edge to queue bus".
func internalLinks(t *testing.T, c *cluster.Cluster) map[link]string {
	owners := map[link]string{}
	forEachLink(t, c, func(program string, l link, _ int) { owners[l], _, _ = strings.Cut(program, "-") })
	purposes := map[int]string{}
	for _, ports := range c.Ports() {
		for purpose, port := range ports {
			purposes[port] = " " + purpose
		}
	}
	links := map[link]string{}
	for l, owner := range owners {
		if peer := owners[link{l.remotePort, l.localPort}]; peer != "" {
			links[l] = owner + purposes[l.localPort] + " to " + peer + purposes[l.remotePort]
		}
	}
	return links
}

// Every connection between the programs drops all packets, as if each peer's node had died. Both ends must close it
// within 5 s.
func TestChaosSilentConnectionsAreReplaced(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	c := cluster.Start(t, cluster.Options{
		Edges:     2,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "cold"}),
	})
	w := harness.WorkerCluster{T: t, Cluster: c}
	w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(1), Name: "worker", Sync: harness.EchoHandler})
	w.ExpectStatus(0, http.MethodGet, "/function/worker/", nil, http.StatusOK)
	var links map[link]string
	c.Eventually(30*time.Second, "all kinds of connection are open", func() error {
		links = internalLinks(t, c)
		for _, kind := range []string{
			"edge to edge", "edge to queue api", "edge to queue bus", "scaler to queue api", "scaler to queue bus",
			"queue to queue raft", "queue to queue routes",
		} {
			if !slices.Contains(slices.Collect(maps.Values(links)), kind) {
				return fmt.Errorf("no %s in %v", kind, links)
			}
		}
		return nil
	})

	forEachLink(t, c, func(_ string, l link, fd int) {
		if links[l] != "" {
			dropAllPackets(t, fd)
		}
	})
	droppedAt := time.Now()
	openFor := map[string]time.Duration{}
	c.Eventually(10*time.Second, "the silent connections are closed", func() (err error) {
		forEachLink(t, c, func(_ string, l link, _ int) {
			if kind := links[l]; kind != "" {
				openFor[kind] = time.Since(droppedAt)
				err = fmt.Errorf("%s is open", kind)
			}
		})
		return err
	})
	for _, kind := range slices.Sorted(maps.Keys(openFor)) {
		chaos.CheckDuration(t, kind, openFor[kind], 5*time.Second)
	}
	w.ExpectStatus(0, http.MethodGet, "/function/cold/", nil, http.StatusOK)
	chaos.CheckDuration(t, "first response", time.Since(droppedAt), 10*time.Second)
}

// A pause of 2 s in any program costs no bus connection, and an edge leaves a queue node that hangs within 5 s.
func TestChaosBusToleratesPausesButLeavesHungNode(t *testing.T) {
	if !testkit.EnforcesLimits() {
		t.Skip("a busy machine would lengthen the pauses; set SLIMFAAS_LIMITS=1")
	}
	c := cluster.Start(t, cluster.Options{Functions: "  {}"})
	busLinks := func() map[link]string {
		links := internalLinks(t, c)
		maps.DeleteFunc(links, func(_ link, kind string) bool { return !strings.HasSuffix(kind, " bus") })
		return links
	}
	before := busLinks()
	for _, name := range append(c.Queues(), "edge-0", "scaler-0") {
		resume := c.Pause(name)
		harness.Sleep(2 * time.Second)
		resume()
		harness.Sleep(time.Second)
	}
	if after := busLinks(); !maps.Equal(before, after) {
		t.Fatalf("the bus connections changed from %v to %v", before, after)
	}

	serverOfEdge := func() string {
		for l, kind := range busLinks() {
			for name, ports := range c.Ports() {
				if kind == "edge to queue bus" && ports["bus"] == l.remotePort {
					return name
				}
			}
		}
		return ""
	}
	hung := serverOfEdge()
	defer c.Pause(hung)()
	pausedAt := time.Now()
	c.Eventually(30*time.Second, "the edge uses another node", func() error {
		if server := serverOfEdge(); server == "" || server == hung {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	testkit.CheckDuration(t, "leaving a hung node", time.Since(pausedAt), 5*time.Second)
}
