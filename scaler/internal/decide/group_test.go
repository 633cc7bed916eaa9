package decide_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	groupMinStay = time.Second
	groupMaxWait = 20 * time.Second
)

// trio is an exclusive group whose members are asleep at first.
type trio struct {
	a, b, c *decide.Member
	members []decide.Member
	limits  decide.GroupLimits
	groups  decide.Groups
}

func newTrio() *trio {
	g := &trio{}
	for _, name := range []string{"a", "b", "c"} {
		f := newFunction(name, nil)
		f.Spec.Group = &function.Group{Name: "gpu", MinStay: groupMinStay, MaxWait: groupMaxWait}
		g.members = append(g.members, decide.Member{Function: f})
	}
	g.a, g.b, g.c = &g.members[0], &g.members[1], &g.members[2]
	return g
}

func setMemberReplicas(m *decide.Member, requested, ready int) {
	m.DesiredReplicas = requested
	m.ReadyReplicas = ready
	m.HasProcess = requested > 0
}

// planAt plans the group, and returns the names of the members that may start and of those that must stop.
func (g *trio) planAt(sinceNoon time.Duration) (starting, yielding string) {
	var functions []*decide.Function
	for _, m := range g.members {
		functions = append(functions, m.Function)
	}
	turns := g.groups.Plan(decide.NewEvaluator(noon.Add(sinceNoon), functions), g.members, g.limits)
	for _, m := range g.members {
		turn := turns[m.Name]
		if turn.MayStart {
			starting += m.Name
		}
		if turn.Yields() {
			yielding += m.Name
		}
	}
	return starting, yielding
}

// The holder's backlog is older than the others' calls, but its own turn does not count as waiting.
func TestHolderWithBacklogGoesBehindThoseThatWaited(t *testing.T) {
	t.Parallel()
	g := newTrio()
	setMemberReplicas(g.a, 1, 1)
	var elapsed time.Duration
	for _, m := range []*decide.Member{g.a, g.c, g.b} {
		m.AsyncCalls.Queued = 100
		g.planAt(elapsed)
		elapsed += time.Second
	}
	setMemberReplicas(g.a, 0, 0)
	for i, want := range []*decide.Member{g.c, g.b, g.a, g.c} {
		elapsed += time.Minute
		if got, _ := g.planAt(elapsed); got != want.Name {
			t.Fatalf("member that gets turn %d = %q, want %q", i+1, got, want.Name)
		}
		setMemberReplicas(want, 1, 1)
		g.planAt(elapsed + time.Second)
		setMemberReplicas(want, 0, 0)
	}
}

func TestOnlyWaitingWorkDisplacesHolder(t *testing.T) {
	t.Parallel()
	type member = *decide.Member
	for name, c := range map[string]struct {
		edit func(member)
		want string
	}{
		"nothing":        {func(member) {}, ""},
		"a request":      {func(m member) { m.OpenCalls.WaitingForReplica = 1 }, "a"},
		"an async call":  {func(m member) { m.AsyncCalls.Queued = 1 }, "a"},
		"a due retry":    {func(m member) { m.AsyncCalls.Delayed, m.AsyncCalls.NextAttemptAt = 1, noon }, "a"},
		"a later retry":  {func(m member) { m.AsyncCalls.Delayed, m.AsyncCalls.NextAttemptAt = 1, noon.Add(time.Second) }, ""},
		"a wake":         {func(m member) { m.LastWakeRequestAt = noon }, "a"},
		"an old wake":    {func(m member) { m.LastWakeRequestAt = ago(decide.WakeTTL) }, ""},
		"only a minimum": {func(m member) { m.Spec.ReplicasMin = 1 }, ""},
	} {
		g := newTrio()
		setMemberReplicas(g.a, 1, 1)
		g.planAt(-time.Minute)
		c.edit(g.b)
		if _, got := g.planAt(0); got != c.want {
			t.Errorf("yielding member if b has %s = %q, want %q", name, got, c.want)
		}
	}
}

// Unless a case changes that, a is ready and idle from noon on, and a request waits for b.
func TestWhenHolderYields(t *testing.T) {
	t.Parallel()
	const never = time.Minute
	startSlowly := func(g *trio) {
		setMemberReplicas(g.a, 1, 0)
		g.a.OpenCalls.WaitingForReplica = 1
		g.a.UnreadySince = noon
		g.a.StartTimeout = 40 * time.Second
	}
	for name, c := range map[string]struct {
		edit func(*trio)
		want time.Duration
	}{
		"a is idle":                   {func(*trio) {}, groupMinStay},
		"a has served its wake":       {func(g *trio) { g.a.LastWakeRequestAt = noon }, groupMinStay},
		"a has a request":             {func(g *trio) { g.a.OpenCalls.InFlight = 1 }, groupMaxWait},
		"a has a backlog":             {func(g *trio) { g.a.AsyncCalls.Queued = 1 }, groupMaxWait},
		"a runs a command":            {func(g *trio) { g.a.BusyReason = "docker exec" }, groupMaxWait},
		"a has a connection in use":   {func(g *trio) { g.a.OpenCalls.Standing = 1 }, groupMaxWait},
		"a has a silent connection":   {func(g *trio) { g.a.OpenCalls = decide.OpenCalls{Standing: 1, Silent: 1} }, groupMinStay},
		"a is needed by a job":        {func(g *trio) { g.a.NeededByJob = true }, 3 * time.Second},
		"a starts for nobody":         {func(g *trio) { g.a.ReadyReplicas = 0 }, groupMaxWait},
		"a starts slowly":             {startSlowly, 40 * time.Second},
		"a crashes":                   {func(g *trio) { startSlowly(g); g.a.FailsToStart = true }, groupMaxWait},
		"a awaits a deployment":       {func(g *trio) { g.a.AwaitsDeployment = true }, 0},
		"a's start is unconfirmed":    {func(g *trio) { g.a.StartUnconfirmed = true }, never},
		"a cannot be stopped":         {func(g *trio) { g.a.NoScaleDownReason = "a sidecar" }, never},
		"a is scaled by others":       {func(g *trio) { g.a.ExternallyManaged = true }, never},
		"nothing may stop":            {func(g *trio) { g.limits.NoStop = true }, never},
		"b has exited":                {func(g *trio) { g.b.DesiredReplicas, g.b.RanToCompletion = 1, true }, groupMinStay},
		"b has exited and is paused":  {func(g *trio) { g.b.RanToCompletion, g.b.Paused = true, true }, never},
		"b has exited and is invalid": {func(g *trio) { g.b.RanToCompletion, g.b.HasInvalidConfig = true, true }, never},
		"b awaits a deployment":       {func(g *trio) { g.b.AwaitsDeployment = true }, never},
	} {
		g := newTrio()
		setMemberReplicas(g.a, 1, 1)
		g.b.OpenCalls.WaitingForReplica = 1
		c.edit(g)
		var got time.Duration
		for ; got < never; got += time.Second {
			if _, yielding := g.planAt(got); yielding == "a" {
				break
			}
		}
		if got != c.want {
			t.Errorf("%s: a keeps its turn for %v, want %v", name, got, c.want)
		}
	}
}

// The start of a is abandoned at noon, while a request waits for b.
func TestNextMemberStartsOnlyOnceHolderIsSurelyGone(t *testing.T) {
	t.Parallel()
	const never = time.Minute
	for name, c := range map[string]struct {
		edit func(*trio)
		want time.Duration
	}{
		"a has ended":          {func(*trio) {}, decide.GroupSettleTime},
		"a is still stopping":  {func(g *trio) { g.a.HasProcess = true }, never},
		"a is being scaled":    {func(g *trio) { g.a.ScaleInFlight = true }, never},
		"a may have started":   {func(g *trio) { g.a.StartUnconfirmed = true }, never},
		"a was deleted":        {func(g *trio) { g.members = g.members[1:] }, 30 * time.Second},
		"starts are delayed":   {func(g *trio) { g.limits.NoStartBefore = noon.Add(5 * time.Second) }, 5 * time.Second},
		"starts are forbidden": {func(g *trio) { g.limits.NoStart = true }, never},
	} {
		g := newTrio()
		setMemberReplicas(g.a, 1, 0)
		g.b.OpenCalls.WaitingForReplica = 1
		g.planAt(0)
		setMemberReplicas(g.a, 0, 0)
		c.edit(g)
		var got time.Duration
		for ; got < never; got += time.Second {
			if starting, _ := g.planAt(got); strings.Contains(starting, "b") {
				break
			}
		}
		if got != c.want {
			t.Errorf("%s: b waits for %v, want %v", name, got, c.want)
		}
	}
}

func TestOneOfTwoRunningMembersYields(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(*trio)
		want string
	}{
		"both are alike":      {func(*trio) {}, "b"},
		"a is not ready":      {func(g *trio) { g.a.ReadyReplicas = 0 }, "a"},
		"b has a request":     {func(g *trio) { g.b.OpenCalls.InFlight = 1 }, "a"},
		"b cannot be stopped": {func(g *trio) { g.b.NoScaleDownReason = "a sidecar" }, "a"},
		"a has had the turn":  {func(g *trio) { g.planAt(0); g.b.OpenCalls.InFlight = 1 }, "b"},
	} {
		g := newTrio()
		setMemberReplicas(g.a, 1, 1)
		setMemberReplicas(g.b, 1, 1)
		c.edit(g)
		if _, got := g.planAt(0); got != c.want {
			t.Errorf("%s: yielding member = %q, want %q", name, got, c.want)
		}
	}
}
