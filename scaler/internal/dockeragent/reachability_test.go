package dockeragent

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// containerOnNetwork returns a running function of a Compose project, with one network.
func containerOnNetwork(project, service, networkName string) *container.InspectResponse {
	c := runningContainerFixture()
	c.ID = project + "-" + service
	c.Name = "/" + c.ID
	c.Config.Labels[compose.LabelProject] = project
	c.Config.Labels[compose.LabelService] = service
	c.Config.Labels[compose.LabelOneOff] = "False"
	c.NetworkSettings.Networks = map[string]*network.EndpointSettings{
		networkName: {IPAddress: netip.MustParseAddr("10.1.0.5"), Aliases: []string{service}},
	}
	return c
}

func TestUnreachableFunctionSleepsOnlyIfFunctionsAreItsClients(t *testing.T) {
	t.Parallel()
	type project struct{ db, app, worker *container.InspectResponse }
	for want, edit := range map[string]func(project){
		"":                          func(project) {},
		"no function depends on it": func(p project) { delete(p.app.Config.Labels, compose.LabelDependsOn) },
		"the host's network":        func(p project) { p.db.HostConfig.NetworkMode = "host" },
		"running service worker":    func(p project) { p.worker.State.Status = container.StateRunning },
		"publishes a port": func(p project) {
			p.db.HostConfig.PortBindings = network.PortMap{network.MustParsePort("53/udp"): {{}}}
		},
	} {
		p := project{
			containerOnNetwork("wiki", "db", "own"), containerOnNetwork("wiki", "app", "proxy"),
			containerOnNetwork("wiki", "worker", "own"),
		}
		p.app.Config.Labels[compose.LabelDependsOn] = "db:service_started:false"
		p.worker.Config.Labels[compose.LabelDependsOn] = "db:service_started:false"
		p.worker.State.Status = container.StateExited
		delete(p.worker.Config.Labels, label.Function)
		edit(p)
		d := newInertDriver(t)
		d.hasSynced = true
		for _, c := range []*container.InspectResponse{p.db, p.worker, p.app} {
			info := newContainerInfo(c, nil, []string{"proxy"})
			d.updateService(c.ID, info)
			d.updateContainer(c.ID, info, true)
		}
		db := d.publishedState.Workload("db")
		if db.UnreachableReason == "" {
			t.Errorf("case %q: Unreachable of db is empty, want a reason", want)
		}
		if got := db.Replicas[0].State; got != wire.LocalReady {
			t.Errorf("case %q: state of db's replica = %v, want %v", want, got, wire.LocalReady)
		}
		if !strings.Contains(db.NoScaleDownReason, want) {
			t.Errorf("NoScaleDown of db = %q, want it to contain %q", db.NoScaleDownReason, want)
		}
		_, err := d.Scale(wire.LocalScale{Function: "db", Epoch: 1})
		if isRefused := errors.Is(err, agentapi.ErrInvalid); isRefused != (want != "") {
			t.Errorf("case %q: Scale() to zero = %v, want ErrInvalid: %t", want, err, want != "")
		}
	}
}

func TestBorrowedAddressIsCalledButIdentifiesNobody(t *testing.T) {
	t.Parallel()
	owner := containerOnNetwork("media", "vpn", "proxy")
	c := runningContainerFixture()
	c.HostConfig.NetworkMode = "container:media-vpn"
	if got := newContainerInfo(c, owner, nil).unreachable; got != unreachableWithoutPort {
		t.Errorf("unreachable without a port = %q, want %q", got, unreachableWithoutPort)
	}
	c.Config.Labels[function.AnnotationPort] = `"9091"`
	w := &workload{containers: map[string]*containerInfo{c.ID: newContainerInfo(c, owner, nil)}}
	r := w.replicaToWire(plan.Replica{ID: c.ID, Phase: plan.Stopping})
	if r.SharedHost != "10.1.0.5" || r.Port != 9091 {
		t.Errorf("shared address of the replica = %s:%d, want 10.1.0.5:9091", r.SharedHost, r.Port)
	}
	if r.Host != "" || r.Addresses != "" {
		t.Errorf("Host = %q and Addresses = %q, want both empty", r.Host, r.Addresses)
	}

	c.Config.Labels[function.AnnotationSleepMode] = `"pause"`
	if newContainerInfo(c, owner, nil).pausesToSleep() {
		t.Error("it pauses, although its owner stops")
	}
	delete(owner.Config.Labels, label.Function)
	if !newContainerInfo(c, owner, nil).pausesToSleep() {
		t.Error("it does not pause, although its owner keeps running")
	}
}

func TestAmbiguousNamesAndTheirClients(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	for _, step := range []struct{ project, service, network, want string }{
		{"wiki", "db", "proxy", ""},
		{"shop", "db", "own", ""},
		{"photos", "db", "proxy", "db/"},
		{"shop", "web", "proxy", "db/"},
		{"wiki", "app", "proxy", "db/wiki-app"},
	} {
		c := containerOnNetwork(step.project, step.service, step.network)
		d.updateService(c.ID, newContainerInfo(c, nil, nil))
		var got []string
		for _, name := range d.inventory.ambiguousNames {
			got = append(got, name.Name+"/"+name.Client)
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("after %v: got %q", step, got)
		}
	}
}
