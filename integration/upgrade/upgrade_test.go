package upgrade

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// upgradeOrders lists the orders in which the programs are upgraded. Each program comes first once and last
// once.
var upgradeOrders = [][]string{{"edge", "queue", "scaler"}, {"queue", "scaler", "edge"}, {"scaler", "edge", "queue"}}

// TestUpgradeAndRollbackUnderLoad replaces the programs of the base commit with ours, program by program and node by
// node, and then goes back in the same way. Meanwhile clients call functions, run jobs and publish to a stream. Each
// leader is replaced last, so that old and new nodes work together for a while. In every order, all accepted calls and
// messages must be delivered, each job run must start once, schedules must keep firing, and a pause must hold. A call
// may fail only because its edge closed the connection during a restart.
func TestUpgradeAndRollbackUnderLoad(t *testing.T) {
	baseBinDir := requireBaseBinDir(t)
	for _, order := range upgradeOrders {
		t.Run(strings.Join(order, ", "), func(t *testing.T) {
			u := upgrader{t: t, markerDir: t.TempDir()}
			load := newUpgradeLoad(t)
			messages := &messageLoad{t: t, records: load.rec}
			u.c = cluster.Start(t, cluster.Options{
				Edges:     2,
				Scalers:   2,
				Programs:  baseBinDir,
				Prelude:   u.preExecScripts(),
				Functions: load.rec.FunctionsYAML(slices.Concat(load.functions(), messages.functions())...),
				Extra:     load.jobsYAML(),
			})
			load.start(u.c)
			messages.start(u.c)
			replaceAll := func(direction string, replace func(program, name string)) {
				for _, program := range order {
					for _, name := range u.nodesLeaderLast(program) {
						start := time.Now()
						replace(program, name)
						if program == "edge" {
							load.recordEdgeRestart(start, time.Now())
						}
						load.scheduleRun(direction + "-" + name)
						harness.Sleep(3 * time.Second) // load on both builds together
						messages.checkProgress()
					}
				}
			}
			replaceAll("upgrade", u.upgradeProcess)
			replaceAll("rollback", u.rollBackProcess)
			messages.stopAndVerify()
			load.stopAndVerify()
			u.c.WaitForAgreement(time.Minute)
		})
	}
}
