package replicas

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/probe"
)

func TestHealthFollowsTheAnswers(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	slow, refused := errors.New("timeout"), fmt.Errorf("dial: %w", syscall.ECONNREFUSED)
	for _, c := range []struct {
		name     string
		answers  []error // one second apart
		ready    bool
		hopeless bool
	}{
		{"not yet", []error{refused, refused}, false, false},
		{"ready at the first good answer", []error{refused, nil}, true, false},
		{"one slow answer is no outage", []error{nil, slow, slow}, true, false},
		{"three are", []error{nil, slow, slow, slow}, false, false},
		{"a refusal is believed at once", []error{nil, refused}, false, false},
		{"a good answer starts counting anew", []error{nil, slow, slow, nil, slow, slow}, true, false},
		{"ready again", []error{nil, refused, nil}, true, false},
		{"never ready for too long", []error{slow, slow, slow, slow, slow, slow}, false, true},
		{"not ready any more for too long", []error{nil, refused, slow, slow, slow, slow, slow, slow}, false, true},
	} {
		h := &health{conf: function.Health{Period: 3 * time.Second, StartupTimeout: 5 * time.Second}, since: begin}
		now := begin
		for _, answer := range c.answers {
			now = now.Add(time.Second)
			was := h.ready
			if changed := h.answer(now, answer); changed != (h.ready != was) {
				t.Errorf("%s: says changed %v, ready went from %v to %v", c.name, changed, was, h.ready)
			}
		}
		if h.ready != c.ready || h.hopeless(now) != c.hopeless {
			t.Errorf("%s: ready %v, hopeless %v", c.name, h.ready, h.hopeless(now))
		}
	}
}

func TestSomeMayBeReadyOnlyAfterSeveralGoodAnswers(t *testing.T) {
	t.Parallel()
	begin, period := time.Unix(0, 0), 2*time.Second
	h := &health{conf: function.Health{Period: period, SuccessThreshold: 3}, since: begin}
	for i, answer := range []error{nil, nil, errors.New("not yet"), nil, nil, nil} {
		now := begin.Add(time.Duration(i) * time.Second)
		if changed := h.answer(now, answer); changed != (i == 5) || h.ready != (i == 5) {
			t.Errorf("answer %d: changed %v, ready %v", i+1, changed, h.ready)
		}
		if pause := h.pause(now); (pause == period) != (answer == nil) {
			t.Errorf("answer %d: asked again after %v", i+1, pause)
		}
	}
	late := &health{conf: function.Health{Period: period}, late: true, since: begin}
	late.answer(begin, errors.New("not yet"))
	if pause := late.pause(begin); pause != period {
		t.Errorf("without early questions it is asked again after %v", pause)
	}
}

func TestTheFirstAnswerIsAskedForSoonAndLaterOnesSeldom(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &health{conf: function.Health{Period: 3 * time.Second}, since: begin}
	steps := []struct {
		at   time.Duration
		err  error
		want time.Duration
	}{
		{time.Millisecond, syscall.ECONNREFUSED, askEarly},
		{3 * time.Second, syscall.ECONNREFUSED, askStarting},
		{4 * time.Second, nil, 3 * time.Second},
		{7 * time.Second, errors.New("slow"), askAgain},
	}
	for _, s := range steps {
		h.answer(begin.Add(s.at), s.err)
		if got := h.pause(begin.Add(s.at)); got != s.want {
			t.Errorf("after %v: %v, want %v", s.at, got, s.want)
		}
	}
}

func TestAPathThatIsMissingIsAskedForLessAndLess(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &health{conf: function.DefaultHealth(), guess: true, known: true, since: begin}
	questions := 0
	for now := begin; ; now = now.Add(h.pause(now)) {
		questions++
		if h.giveUp(now, &probe.StatusError{Code: 404}) {
			if took := now.Sub(begin); took < pathless || took > pathless*5/4 {
				t.Errorf("its port is enough after %v", took)
			}
			break
		}
	}
	if questions > 20 {
		t.Errorf("%d questions until then", questions)
	}
}

func TestAnOpenPortIsEnoughWhereHealthIsNowhere(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	for _, c := range []struct {
		name         string
		guess, known bool
		status       int
		questions    int // one each 100 ms, until its port is enough; 0: never
	}{
		{"nobody has named a path", true, false, 404, 1},
		{"it is for those who have signed in", true, false, 401, 1},
		{"the server takes WebSockets alone", true, false, 426, 1},
		{"an earlier start had it", true, true, 404, 21},
		{"somebody has named it", false, false, 404, 0},
		{"it is there, and not well", true, false, 503, 0},
		{"it is there, and has too much to do", true, false, 429, 0},
	} {
		h := &health{conf: function.DefaultHealth(), guess: c.guess, known: c.known, since: begin}
		if h.giveUp(begin, syscall.ECONNREFUSED) {
			t.Errorf("%s: gives up before there is an answer", c.name)
		}
		questions := 0
		for n := 1; n < 100 && questions == 0; n++ {
			if h.giveUp(begin.Add(5*time.Second+time.Duration(n)*100*time.Millisecond), &probe.StatusError{Code: c.status}) {
				questions = n
			}
		}
		if questions != c.questions || (h.conf.Path == "") != (c.questions > 0) {
			t.Errorf("%s: an open port is enough after %d questions, want %d; its path is %q", c.name, questions, c.questions, h.conf.Path)
		}
	}
}

// TestLookingCostsLittle: a start that takes long is looked at seldom enough, and one that is quick often enough.
func TestLookingCostsLittle(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	h := &health{since: begin}
	looks := 0
	for now := begin; now.Before(begin.Add(2 * time.Minute)); now = now.Add(h.listenPause(now)) {
		looks++
		if age, pause := now.Sub(begin), h.listenPause(now); pause > max(time.Millisecond, age/50) {
			t.Fatalf("after %v the pause is %v", age, pause)
		}
	}
	if looks > 5000 { // of a tenth of a millisecond each
		t.Errorf("%d looks in two minutes", looks)
	}
}
