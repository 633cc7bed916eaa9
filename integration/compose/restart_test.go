//go:build compose

package compose

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// testOperatorRestart checks that POST /restart gives a container a new process, including in the pause sleep
// mode.
func testOperatorRestart(t *testing.T, s *stack) {
	for name, alter := range map[string]func(*containerSpec){
		"renewed":        nil,
		"renewed-paused": func(c *containerSpec) { c.Labels["SlimFaas/SleepMode"] = "pause" },
	} {
		id := s.createFunction(t, name, alter)
		waitUntilDiscovered(t, name)
		if err := callHello(name); err != nil {
			t.Fatal(err)
		}
		before := s.inspect(t, id).State
		if status, text, _ := sendOrZero(http.MethodPost, operatorURL+"/restart/"+name, ""); status != http.StatusOK {
			t.Fatalf("restart %s: %d %s", name, status, text)
		}
		eventually(t, name+" is restarted", func() error {
			if text := s.explainJSON(t, name); strings.Contains(text, `"Restarting":true`) {
				return fmt.Errorf("%w: %s", errNotYet, text)
			}
			return nil
		})
		if err := callHello(name); err != nil {
			t.Error(err)
		}
		if after := s.inspect(t, id).State; after.Pid == before.Pid || after.Status != "running" {
			t.Errorf("%s was %+v and is %+v", name, before, after)
		}
	}
}
