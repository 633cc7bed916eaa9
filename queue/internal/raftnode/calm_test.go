package raftnode

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

func TestOnlyAQuestionWithoutNewsIsNeedless(t *testing.T) {
	t.Parallel()
	type status = admission.Status
	same := func(*status) {}
	for what, x := range map[string]struct {
		name      string // the other node is "m"
		after     time.Duration
		own, said func(*status)
		needless  bool
	}{
		"no news":                    {"a", askEvery, same, same, true},
		"clock and disk move a bit":  {"a", askEvery, func(s *status) { s.UnixMs++; s.DiskPercent++ }, same, true},
		"the lower name's turn":      {"a", calmEvery, same, same, false},
		"the higher name waits":      {"z", calmSeldom - askEvery, same, same, true},
		"the higher name's turn":     {"z", calmSeldom, same, same, false},
		"more is committed":          {"z", askEvery, func(s *status) { s.Commit++ }, same, false},
		"this disk fills":            {"z", askEvery, func(s *status) { s.DiskLevel++ }, same, false},
		"the other disk fills":       {"z", askEvery, same, func(s *status) { s.DiskLevel++ }, false},
		"the other node has started": {"z", askEvery, same, func(s *status) { s.Life = "new" }, false},
	} {
		var c calm
		now := time.Unix(1000, 0)
		own := status{State: admission.Member.String()}
		said := own
		if c.needless(x.name, "m", now, own) {
			t.Fatal("the first question is left out")
		}
		c.answered("m", now, own, said)
		x.own(&own)
		x.said(&said)
		c.asked("m", said)
		for range 2 { // a question without an answer is needed again
			if got := c.needless(x.name, "m", now.Add(x.after), own); got != x.needless {
				t.Errorf("%s: needless %v, want %v", what, got, x.needless)
			}
		}
	}
}

func TestANodeThatIsNoMemberYetAsksAndIsAskedEachTime(t *testing.T) {
	t.Parallel()
	member := admission.Status{State: admission.Member.String()}
	other := admission.Status{State: admission.Unconfirmed.String()}
	for _, pair := range [][2]admission.Status{{member, other}, {other, member}} {
		var c calm
		now := time.Unix(1000, 0)
		c.answered("m", now, pair[0], pair[1])
		if c.needless("z", "m", now, pair[0]) {
			t.Errorf("a node that is %s does not ask a node that is %s", pair[0].State, pair[1].State)
		}
	}
}
