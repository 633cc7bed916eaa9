package laptop

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// withListen returns checkoutManifest with a port for billing.
func withListen(port string) string {
	return strings.Replace(checkoutManifest, "environment:", "annotations: {SlimFaas/Listen: '"+port+"'}, environment:", 1)
}

func TestProjectDoesNotStartWhileADeclaredPortIsTaken(t *testing.T) {
	harness.LimitedParallel(t)
	m := Machine{Command: localCommands(t)}
	port := strconv.Itoa(unusedPort(t))
	first := writeCheckout(t, m, "first", withListen(port))
	second := writeCheckout(t, m, "second", withListen(port))
	byPort := &Up{t: t, URL: "http://127.0.0.1:" + port}
	first.start()
	wantCLI(t, second.Up, "up -d", 1, "port "+port, "the function billing of "+first.dir, `SlimFaas/Listen: "${APP_PORT}"`)
	wantCLI(t, second.Up, "up -d --isolated", 1, "the function billing of "+first.dir)
	wantCLI(t, second.Up, "ls", 0, "billing") // the isolated stack is still stopping, and must not get the command
	if second.read("api.url") != "" {
		t.Error("the refused project has started a function")
	}
	wantCLI(t, first.Up, "up --reload", 0, "no function has changed") // its own port is not taken

	// A reload changes nothing, whether the port belongs to a project or to another program.
	writeFile(t, second.dir, "slimfaas.local.yaml", checkoutManifest)
	second.start()
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", unusedPort(t)))
	harness.Must(t, err)
	defer listener.Close()
	_, foreignPort, _ := net.SplitHostPort(listener.Addr().String())
	for taken, holder := range map[string]string{port: first.dir, foreignPort: fmt.Sprintf("(pid %d)", os.Getpid())} {
		writeFile(t, second.dir, "slimfaas.local.yaml", withListen(taken+"/tcp")+"  added: {command: cat who}\n")
		wantCLI(t, second.Up, "up --reload", 2, "nothing was changed", holder, `SlimFaas/Listen: "${DB_PORT}/tcp"`)
		wantCLI(t, second.Up, "jobs added", 1, "not found")
	}
	writeFile(t, second.dir, "slimfaas.local.yaml", checkoutManifest)
	wantCLI(t, second.Up, "up --reload", 0, "no function has changed")
	byPort.Get("/who", first.who)

	// The port passes on only when a project asks for it while it is free.
	first.runCLI("down")
	writeFile(t, second.dir, "slimfaas.local.yaml", withListen(port))
	wantCLI(t, second.Up, "up --reload", 0, "127.0.0.1:"+port)
	wantCLI(t, first.Up, "up -d", 1, "the function billing-2 of "+second.dir)
	Client.CloseIdleConnections() // a connection stays with the function that accepted it
	second.wantOwnAt(byPort.URL)

	// A listener on another address is not in the way.
	elsewhere, err := net.Listen("tcp", fmt.Sprint("127.0.0.2:", unusedPort(t)))
	if err == nil { // macOS has no such address
		defer elsewhere.Close()
		writeFile(t, first.dir, "slimfaas.local.yaml", withListen(strconv.Itoa(elsewhere.Addr().(*net.TCPAddr).Port)))
		first.start()
	}
}

func TestCrashAfterAnEditSuggestsAReload(t *testing.T) {
	harness.LimitedParallel(t)
	c := writeCheckout(t, Machine{Command: localCommands(t)}, "main",
		strings.Replace(checkoutManifest, "'cat who; exec slimfaas", "'cat who && exec slimfaas", 1))
	c.start()
	writeFile(t, c.dir, "slimfaas.local.yaml", checkoutManifest)
	c.forget("who")
	wantCLI(t, c.Up, "restart billing", 1, "slimfaas.local.yaml has changed", "`slimfaas up --reload`")
	if !waitUntil(waitTimeout, func() bool { return strings.Contains(c.runCLI("ls"), "`slimfaas up --reload`") }) {
		t.Errorf("ls does not suggest a reload:\n%s", c.runCLI("ls"))
	}
}
