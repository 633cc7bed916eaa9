package laptop

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestUpSaysWhatItSharesWithTheFirstProject(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	port := strconv.Itoa(unusedPort(t))
	manifest := withParts("  db: {command: 'exec sleep 1000', annotations: {SlimFaas/Port: '"+port+"'}}\n", "", "")
	first := writeCheckout(t, m.withEnv("EDGE_PUBLIC_ADDRESS=:0", "LOG_LEVEL=warn"), "first", manifest)
	second := writeCheckout(t, m.withEnv("QUEUE_HISTORY_AGE=1h", "LOG_LEVEL=warn", "QUEUE_URL=amqp://broker",
		"EDGE_OWN_HOSTS=tunnel.example.com", "http_proxy=http://127.0.0.1:1", "no_proxy=localhost"), "second", manifest)
	const isOpen = "anyone on the network can call"
	output := first.start()
	wantSubstrings(t, output, isOpen)
	wantNoSubstring(t, output, "ignores")
	wantNoSubstring(t, output, "joined a stack")

	first.runCLI("pause", "db") // its port is free
	sharesPort := "the function db of " + first.dir + " both declare port " + port
	wantSubstrings(t, second.start(), isOpen, "ignores this shell's QUEUE_HISTORY_AGE, because", sharesPort,
		"http_proxy is set")
	wantNoSubstring(t, second.runCLI("up", "--reload"), "warning")

	second.runCLI("down")
	output = second.start("--isolated")
	wantSubstrings(t, output, sharesPort)
	wantNoSubstring(t, output, isOpen)
	wantNoSubstring(t, output, "ignores")
}

func TestReloadTakesThePortOfAReplicaThatItStops(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	port := strconv.Itoa(unusedPort(t))
	byPort := &Up{t: t, URL: "http://127.0.0.1:" + port}
	fixed := "  fixed: {command: 'PORT=" + port + " node hook.js; exit', health: {tcp: true}}\n"
	listening := "  %s: {command: 'exec slimfaas files .', annotations: {SlimFaas/Listen: '" + port + "'}}\n"
	c := writeCheckout(t, Machine{Command: localCommands(t)}, "shop", withParts(fixed, "", ""))
	writeFile(t, c.dir, "hook.js", hookApp)
	c.start()
	reloadWith := func(functions string, wantCode int, want ...string) {
		t.Helper()
		writeFile(t, c.dir, "slimfaas.local.yaml", withParts(functions, "", ""))
		wantCLI(t, c.Up, "up --reload", wantCode, want...)
		Client.CloseIdleConnections()
	}
	c.Get("/function/fixed/", c.who)
	reloadWith(fixed+fmt.Sprintf(listening, "other"), 2, "nothing was changed", "port "+port)
	reloadWith(fmt.Sprintf(listening, "fixed"), 0, "restarted fixed", byPort.URL)
	byPort.Get("/"+c.who, "only here")

	reloadWith(fixed, 0, "restarted fixed")
	c.Get("/function/fixed/", c.who)
	reloadWith(fmt.Sprintf(listening, "other"), 0, "removed fixed", byPort.URL)
	byPort.Get("/"+c.who, "only here")
}

func TestAdviceForATakenPortWorksAsPrinted(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	manifest := withListen(fmt.Sprint(cluster.ReservePortRange(t, 2), "/tcp")) // the advice names the next port
	writeCheckout(t, m, "first", manifest).start()
	second := writeCheckout(t, m, "second", manifest)
	output := wantCLI(t, second.Up, "up -d", 1)
	advice := regexp.MustCompile("write `(.+?)` in .* `(DB_PORT=(\\d+)) slimfaas up`").FindStringSubmatch(output)
	if advice == nil {
		t.Fatalf("up prints no annotation and command:\n%s", output)
	}
	writeFile(t, second.dir, "slimfaas.local.yaml", strings.Replace(withListen("X"), "SlimFaas/Listen: 'X'", advice[1], 1))
	writeFile(t, second.dir, ".env", advice[2])
	wantCLI(t, second.Up, "up -d", 2, "--env-file .env")
	wantSubstrings(t, second.start("--env-file", ".env"), "tcp://127.0.0.1:"+advice[3])
}

func TestUpSaysWhenASubscriptionEnds(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	subscribed := strings.Replace(checkoutManifest, "environment:",
		"annotations: {SlimFaas/SubscribeStream: 'Public:orders'}, environment:", 1)
	first := writeCheckout(t, m, "first", subscribed)
	awaitLag := func(lag string) {
		t.Helper()
		var table string
		pattern := regexp.MustCompile(`billing +` + lag + ` `)
		if !waitUntil(waitTimeout, func() bool { table = first.runCLI("streams"); return pattern.MatchString(table) }) {
			t.Fatalf("want billing with a lag of %s in:\n%s", lag, table)
		}
	}
	first.start()
	awaitLag("0")
	first.runCLI("pause", "billing")
	for range 2 {
		first.submit("POST", "/publish-stream/orders/who", "{}")
	}
	writeFile(t, first.dir, "slimfaas.local.yaml", checkoutManifest)
	wantCLI(t, first.Up, "up --reload", 0, "2 waiting messages were dropped",
		"`slimfaas streams replay orders billing --from WHEN`")

	writeFile(t, first.dir, "slimfaas.local.yaml", subscribed)
	wantNoSubstring(t, first.runCLI("up", "--reload"), "dropped")
	awaitLag("0")
	first.runCLI("streams", "replay", "orders", "billing", "--from", "earliest")
	awaitLag("2")

	// Another project takes the name.
	first.runCLI("streams", "replay", "orders", "billing", "--from", "0s", "--force")
	first.runCLI("resume", "billing")
	first.runCLI("down")
	wantSubstrings(t, writeCheckout(t, m, "second", checkoutManifest).start(),
		"the subscription of billing to the stream orders has ended")
}
