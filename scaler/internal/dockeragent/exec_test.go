package dockeragent

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestExecKeepsFunctionBusyButHealthCheckDoesNot(t *testing.T) {
	env := newEngineEnv(t)
	docker := env.engine.API()
	id := env.createFunction("db", nil, func(c *container.Config, _ *container.HostConfig) {
		c.Healthcheck = &container.HealthConfig{
			Test:     []string{"CMD", "/demo-function", "sleep", "1s"},
			Interval: 10 * time.Millisecond,
		}
	})
	startCommand := func() (end func()) {
		created := must[client.ExecCreateResult](t)(docker.ExecCreate(t.Context(), id,
			client.ExecCreateOptions{
				Cmd:          []string{"/demo-function"},
				Env:          []string{"PORT=9000"},
				TTY:          true,
				AttachStdin:  true,
				AttachStdout: true,
			}))
		terminal := must[client.ExecAttachResult](t)(
			docker.ExecAttach(t.Context(), created.ID, client.ExecAttachOptions{TTY: true}))
		t.Cleanup(terminal.Close)
		must[string](t)(terminal.Reader.ReadString('\n')) // it has started
		const controlC = 3
		return func() { must[int](t)(terminal.Conn.Write([]byte{controlC})) }
	}
	must[client.ContainerStartResult](t)(docker.ContainerStart(t.Context(), id, client.ContainerStartOptions{}))
	endCommand := startCommand() // the agent gets no event for this one
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	isBusy := func(w orchestrator.Workload) bool { return w.BusyReason != "" }
	isBusyAfter := func(delay time.Duration) bool {
		d := env.driver
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.publisher.busyReason(d.inventory.workloadByContainer[id], time.Now().Add(delay)) != ""
	}
	recorder.WaitForWorkload(t, "db", "an earlier command", isBusy)
	endCommand()
	recorder.WaitForWorkload(t, "db", "its end", func(w orchestrator.Workload) bool { return !isBusy(w) })
	testkit.Consistently(t, 300*time.Millisecond, "health checks do not count", func() bool { return !isBusyAfter(0) })
	startCommand()
	recorder.WaitForWorkload(t, "db", "a new command", isBusy)
	if isBusyAfter(compose.MaxTaskDuration) {
		t.Error("a command counts without limit")
	}
}

func TestComposeRunKeepsItsDependenciesBusy(t *testing.T) {
	t.Parallel()
	const onDB, dependsOn = "db:service_healthy:false", function.AnnotationDependsOn
	for name, c := range map[string]struct {
		labels   map[string]string
		wantBusy bool
	}{
		"depends_on":           {map[string]string{compose.LabelDependsOn: onDB}, true},
		"not a function":       {map[string]string{compose.LabelDependsOn: onDB, label.Function: "false"}, true},
		"the label":            {map[string]string{dependsOn: "db"}, true},
		"a qualified name":     {map[string]string{dependsOn: "db.wiki", compose.LabelProject: "shop"}, true},
		"no dependency":        {nil, false},
		"another project":      {map[string]string{compose.LabelDependsOn: onDB, compose.LabelProject: "shop"}, false},
		"another installation": {map[string]string{dependsOn: "db", label.Namespace: "staging"}, false},
		"a clone":              {map[string]string{compose.LabelDependsOn: onDB, label.CloneOf: "app"}, false},
		"a job run":            {map[string]string{compose.LabelDependsOn: onDB, label.RunID: "1"}, false},
	} {
		d := newInertDriver(t)
		d.hasSynced = true
		db, run := containerOnNetwork("wiki", "db", "own"), containerOnNetwork("wiki", "app", "own")
		d.updateContainer(db.ID, newContainerInfo(db, nil, []string{"proxy"}), true)
		isBusyAfter := func(delay time.Duration) bool {
			return d.publisher.busyReason(d.inventory.workloadByContainer[db.ID], time.Now().Add(delay)) != ""
		}
		run.Config.Labels[compose.LabelOneOff] = "True"
		maps.Copy(run.Config.Labels, c.labels)
		republishes := d.updateService(run.ID, newContainerInfo(run, nil, nil))
		if isBusyAfter(0) != c.wantBusy || (c.wantBusy && !republishes) {
			t.Errorf("%s: busy = %v, republishes = %v", name, isBusyAfter(0), republishes)
		}
		if isBusyAfter(compose.MaxTaskDuration) {
			t.Errorf("%s: it counts without limit", name)
		}
		run.State.Status = container.StateExited
		republishes = d.updateService(run.ID, newContainerInfo(run, nil, nil))
		if isBusyAfter(0) || (c.wantBusy && !republishes) {
			t.Errorf("%s: it counts after its exit", name)
		}
	}
}

func TestExecSyncKeepsOnlyRunningCommands(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status   int
		body     string
		isListed bool // by the container's inspection
		want     bool
	}{
		"running":                  {http.StatusOK, `{"Running": true}`, false, true},
		"ended":                    {http.StatusOK, `{"Running": false}`, true, false},
		"unknown to the engine":    {http.StatusNotFound, `{}`, true, false},
		"forbidden, but listed":    {http.StatusForbidden, `{}`, true, true},
		"forbidden and not listed": {http.StatusForbidden, `{}`, false, false},
	} {
		d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/exec/command/json") {
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			}
		})
		shop := runningContainerFixture()
		if c.isListed {
			shop.ExecIDs = []string{"command"}
		}
		observe(d, shop)
		d.handleExecEvent(t.Context(), &events.Message{
			Action: events.ActionExecStart + ": sh",
			Actor: events.Actor{
				ID:         shop.ID,
				Attributes: map[string]string{"execID": "command"},
			},
		})
		if d.publishedState.Workload("shop").BusyReason == "" {
			t.Errorf("%s: shop is not busy after the start of a command", name)
		}
		d.syncExecs(t.Context())
		if got := d.publishedState.Workload("shop").BusyReason != ""; got != c.want {
			t.Errorf("%s: busy after the sync = %t, want %t", name, got, c.want)
		}
	}
}
