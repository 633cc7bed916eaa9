package faults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// moveOnBus closes a program's connection to the bus until the program has chosen the given node.
func moveOnBus(t *testing.T, c *cluster.Cluster, program, node string) {
	nodeByPort := map[int]string{}
	for _, name := range c.Queues() {
		nodeByPort[c.Ports()[name]["bus"]] = name
	}
	c.Eventually(testkit.Deadline, program+" uses the bus of "+node, func() error {
		err := harness.ErrConditionNotMet
		forEachLink(t, c, func(owner string, l link, fd int) {
			switch peer := nodeByPort[l.remotePort]; {
			case owner != program || peer == "":
			case peer == node:
				err = nil
			default:
				_ = unix.Shutdown(fd, unix.SHUT_RDWR)
			}
		})
		return err
	})
}

// cutRoute drops all packets between the buses of two queue nodes. Their links to the third stay open.
func cutRoute(t *testing.T, c *cluster.Cluster, a, b string) (heal func()) {
	isRoutePort := map[int]bool{c.Ports()[a]["routes"]: true, c.Ports()[b]["routes"]: true}
	isOwnedByEither := map[link]bool{}
	forEachLink(t, c, func(program string, l link, _ int) { isOwnedByEither[l] = program == a || program == b })
	isCut := map[link]bool{}
	forEachSocket(t, c, func(_ string, l link, fd int) {
		isBetweenThem := isOwnedByEither[l] && isOwnedByEither[link{l.remotePort, l.localPort}]
		if (isRoutePort[l.localPort] || isRoutePort[l.remotePort]) && (isBetweenThem || l.remotePort == 0) {
			isCut[l] = true
			dropAllPackets(t, fd)
		}
	})
	if len(isCut) < 4 {
		t.Fatalf("cut %v between %s and %s, want two listeners and both ends of a connection", isCut, a, b)
	}
	return func() {
		forEachSocket(t, c, func(_ string, l link, fd int) {
			switch {
			case isCut[l] && l.remotePort == 0:
				harness.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0))
			case isCut[l]:
				_ = unix.Shutdown(fd, unix.SHUT_RDWR)
			}
		})
	}
}

// Each link between the nodes' buses is cut in turn. A small run puts the edge at one end of it and both scalers at the
// other, so that no scaler gets the edge's wake. A full run tries all 27 placements for each link.
func TestChaosColdStartWithOneBusLinkDown(t *testing.T) {
	harness.TimedParallel(t)
	chaos := harness.NewChaos(t)
	var functions []harness.Function
	for i := range chaos.ChooseSize(3, 81) {
		functions = append(functions, harness.Function{
			Name:        fmt.Sprint("cold", i),
			Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "5"},
		})
	}
	c := cluster.Start(t, cluster.Options{
		Scalers:   2,
		Functions: harness.NewRecords(t).FunctionsYAML(functions...),
		Prelude:   map[string]string{"queue": "export GODEBUG=multipathtcp=0"}, // such listeners take no socket filter
	})
	nodes := c.Queues()
	var slowest time.Duration
	for i, a := range nodes {
		b := nodes[(i+1)%3]
		for n := range 27 {
			edge, first, second := nodes[n%3], nodes[n/3%3], nodes[n/9]
			if isWorstCase := edge == a && first == b && second == b; !isWorstCase && !chaos.IsFullSize {
				continue
			}
			c.Eventually(testkit.Deadline, "all links of the bus are up", func() error {
				for _, node := range nodes {
					if peers := harness.QueueNodeMetric(t, c, node, "slimfaas_bus_peers"); peers != 2 {
						return fmt.Errorf("%s has %v peers", node, peers)
					}
				}
				return nil
			})
			moveOnBus(t, c, "scaler-0", first)
			moveOnBus(t, c, "scaler-1", second)
			moveOnBus(t, c, "edge-0", edge)
			heal := cutRoute(t, c, a, b)
			start := time.Now()
			status, body, err := c.Get(0, "/function/"+functions[0].Name+"/")
			took := time.Since(start)
			t.Logf("%s to %s cut, edge on %s, scalers on %s and %s: %v", a, b, edge, first, second, took)
			harness.Must(t, harness.CheckStatus(status, http.StatusOK, body, err))
			slowest = max(slowest, took)
			functions = functions[1:]
			heal()
		}
	}
	chaos.CheckDuration(t, "cold start with a bus link down", slowest, 15*time.Second)
	if !strings.Contains(c.Log("edge-0"), "switching to another queue node") {
		t.Error("the edge never switched to another node, so the test proves nothing")
	}
}

func TestDoctorTellsAnUnheardScalerFromAMissingOne(t *testing.T) {
	harness.LimitedParallel(t)
	links := cluster.NewBusLinks(t, 1)
	c := cluster.New(t, cluster.Options{
		Queues:    1,
		NoRestart: true,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "shop"}),
		Prelude:   map[string]string{"edge": links.Prelude("EDGE")},
	})
	links.Attach(c)
	c.Run()
	links.Cut()
	waitForDoctorToSay(t, c, "A scaler is the leader, but this edge does not hear it.", "4222", "6222")
	c.Eventually(testkit.Deadline, "the edge logs its failed connections", func() error {
		if !strings.Contains(c.Log("edge-0"), "cannot connect to the bus") {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	c.Kill("scaler-0")
	waitForDoctorToSay(t, c, "No scaler is the leader.")
}
