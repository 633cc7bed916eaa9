package httpserver

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestAgeLimitIsBetweenHalfAndAllOfMaxAge(t *testing.T) {
	t.Parallel()
	for jitter, limit := range map[float64]time.Duration{0: time.Minute, 0.5: 45 * time.Second, 1: 30 * time.Second} {
		age := connAge{openedAt: time.Now(), jitter: jitter}
		dueAt := age.openedAt.Add(limit)
		if age.exceeds(time.Minute, dueAt.Add(-1)) || !age.exceeds(time.Minute, dueAt) || age.exceeds(0, dueAt) {
			t.Errorf("with a jitter of %v, the limit is not %v", jitter, limit)
		}
	}
}

func TestEveryKindOfResponseRetires(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/nothing", "/guessed", "/flushed", "/204", "/hints"} {
		url, _, _ := startServer(t, Options{Handler: handlersByPath[path], Retirement: &Retirement{MaxAge: 1}}, time.Second)
		resp, err := newClient(t, false).Get(url)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if !resp.Close {
			t.Errorf("%s keeps its connection", path)
		}
	}
}

func TestHTTP2IsRetiredOnlyByItsOwnAge(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rule      Retirement
		isRetired bool
	}{
		"age for HTTP/1": {Retirement{MaxAge: 1}, false},
		"young":          {Retirement{MaxAgeHTTP2: time.Hour}, false},
		"old":            {Retirement{MaxAgeHTTP2: 1}, true},
		"exempt":         {Retirement{MaxAgeHTTP2: 1, Exempts: func(*http.Request) bool { return true }}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(Options{
				Log:        slog.New(slog.DiscardHandler),
				Retirement: &c.rule,
				Handler:    http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RemoteAddr) }),
			})
			runServer(t, s, testkit.Deadline)
			s.RetireConns()
			client := newClient(t, true)
			addresses := map[string]bool{}
			for range 10 {
				resp, err := client.Get("http://" + s.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				address, _ := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				addresses[string(address)] = true
			}
			if (len(addresses) > 1) != c.isRetired {
				t.Errorf("the client used %d connections", len(addresses))
			}
		})
	}
}

func TestRetirementIsPostponedOnlyUntilMaxAge(t *testing.T) {
	t.Parallel()
	age := connAge{openedAt: time.Now(), jitter: 1}
	for _, c := range []struct {
		age                time.Duration
		postpones, wantDue bool
	}{
		{29 * time.Second, false, false},
		{30 * time.Second, false, true},
		{59 * time.Second, true, false},
		{time.Minute, true, true},
	} {
		rule := Retirement{Postpones: func() bool { return c.postpones }}
		if got := rule.isDue(age, time.Minute, age.openedAt.Add(c.age)); got != c.wantDue {
			t.Errorf("isDue() after %v, with Postpones() = %t, is %t, want %t", c.age, c.postpones, got, c.wantDue)
		}
	}
}
