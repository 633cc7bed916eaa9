package dockeragent

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// add reports a running function of any project. labels are pairs of a key and its value.
func (p *deployment) add(project, service string, labels ...string) {
	c := containerOnNetwork(project, service, "own")
	c.ID += engineTime()
	for i := 0; i < len(labels); i += 2 {
		c.Config.Labels[labels[i]] = labels[i+1]
	}
	p.containers[project+"/"+service] = c
	p.change(project+"/"+service, func(c *container.InspectResponse) { c.Created = engineTime() })
}

func (p *deployment) expectAbsent(name string, want bool) {
	p.t.Helper()
	synctest.Wait()
	if got := p.publishedState.Workload(name); got.IsAbsent != want {
		p.t.Errorf("state of %s = %+v, want IsAbsent to be %t", name, got, want)
	}
}

func TestFunctionOutlastsItsLastContainer(t *testing.T) {
	t.Parallel()
	simulateDeployment(t, "for 30 seconds, without effect on others", func(p *deployment) {
		p.add("wiki", "web", function.AnnotationDependsOn, "db", function.AnnotationExclusiveGroup, "gpu",
			function.AnnotationDefaultVisibility, "Private")
		p.remove("wiki/web")
		time.Sleep(absenceTimeout - time.Millisecond)
		p.expectAbsent("web", true)
		state := p.publishedState.Workload("web")
		spec, _ := function.Parse("web", state.Annotations)
		if state.DesiredReplicas != 0 || spec.Group != nil || spec.DependsOn != nil ||
			spec.DefaultVisibility != function.Private {
			p.t.Errorf("state = %+v, want a private function without replicas, group or dependencies", state)
		}
		if _, err := p.Wake(wire.LocalWake{Function: "web"}); !errors.Is(err, agentapi.ErrInvalid) {
			p.t.Errorf("Wake() = %v, want ErrInvalid", err)
		}
		synctest.Sleep(time.Millisecond)
		if got := p.publishedState.Workloads(); len(got) > 0 {
			p.t.Errorf("functions after the timeout = %+v, want none", got)
		}
	})
	simulateDeployment(t, "and stays if it gets a new one", func(p *deployment) {
		p.add("wiki", "web")
		p.remove("wiki/web")
		p.add("wiki", "web")
		synctest.Sleep(2 * absenceTimeout)
		if got := p.publishedState.Workload("web"); got.IsAbsent || got.DesiredReplicas != 1 {
			p.t.Errorf("state = %+v, want one replica", got)
		}
	})
	for name, c := range map[string]struct {
		service    string
		labels     []string
		wantAbsent bool
	}{
		"until its name is claimed": {"web", nil, false},
		"until its host is claimed": {"copy", []string{function.AnnotationHost, "a.example.com"}, false},
		"until its port is claimed": {"copy", []string{function.AnnotationListen, "8000"}, false},
		"whatever else appears":     {"other", []string{function.AnnotationHost, "b.example.com"}, true},
	} {
		simulateDeployment(t, name, func(p *deployment) {
			p.add("wiki", "web", function.AnnotationHost, "a.example.com", function.AnnotationListen, "8000")
			p.remove("wiki/web")
			p.expectAbsent("web", true)
			p.add("staging", c.service, c.labels...)
			p.expectAbsent("web", c.wantAbsent)
		})
	}
	simulateDeployment(t, "unless a running copy takes its host", func(p *deployment) {
		p.add("wiki", "web", function.AnnotationHost, "a.example.com")
		p.add("staging", "copy", function.AnnotationHost, "a.example.com")
		p.remove("wiki/web")
		p.expectAbsent("web", false)
	})
}
