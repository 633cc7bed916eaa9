package laptop

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// It takes eleven minutes, because calls may wait ten for a group or a drain.
func TestSuggestedCommandsWorkInEveryDirectoryAfterLongWaits(t *testing.T) {
	const patient = "SlimFaas/IdleTimeout: 1h, SlimFaas/Configuration: {DefaultAsync: {HttpTimeout: 1h}}"
	m := beginFullAdviceTest(t).withEnv("SCALER_DRAIN_TIMEOUT=0", "SCALER_IDLE_DRAIN_TIMEOUT=0")
	a, _, _ := startCheckouts(t, m, withParts(`  holder:
    command: `+neverResponds+`
    health: {tcp: true}
    annotations: {SlimFaas/ExclusiveGroup: WHO, SlimFaas/ExclusiveMinStay: 1h, `+patient+`}
  waiter: {command: 'cat who; exec slimfaas files .', annotations: {SlimFaas/ExclusiveGroup: WHO, `+patient+`}}
  drainer:
    command: `+neverResponds+`
    health: {tcp: true}
    annotations: {`+patient+`}
`, "", ""))
	await := func(c *checkout, command, text string) {
		var output string
		if !waitUntil(waitTimeout, func() bool {
			output, _ = c.tryCLI(strings.Fields(command)...)
			return strings.Contains(output, text)
		}) {
			t.Fatalf("slimfaas %s does not say %q:\n%s", command, text, output)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, c := range a.bySuffix {
		for _, name := range []string{"holder", "drainer"} {
			c.runCLI("call", name, "/", "--async")
			await(c, "calls "+name, "Running")
		}
		restart := m.Command(ctx, c.dir, "slimfaas", "restart", "drainer")
		harness.Must(t, restart.Start())
		t.Cleanup(func() { _ = restart.Wait() })
		await(c, "ls drainer", "Draining")
		c.runCLI("call", "drainer", "/", "--async")
		c.runCLI("call", "waiter", "/who", "--async")
	}
	commands := a.diagnose(11*time.Minute, bothSuffixes,
		problem{"their turn in an exclusive group", "explain holder@"},
		problem{"what the drain is waiting for", "explain drainer@"})
	cancel()
	a.follow(commands...)
}
