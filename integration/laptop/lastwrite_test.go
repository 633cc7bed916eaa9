package laptop

import (
	"context"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// stopScript is a function or a process, named by its argument, that logs its requests to events.log. It holds one for
// /hold until the file "release" exists, and then calls the function "store". For /later, it does so between a 202
// and a callback. It runs the hooks "NAME starts" and "NAME stops" of hooks.js.
const stopScript = `const fs = require('node:fs'), name = process.argv[2]
const log = line => fs.appendFileSync('events.log', name + ' ' + line + '\n')
const headers = {'Content-Type': 'application/json'}
const call = (path, method) => fetch(process.env.SLIMFAAS_URL + path, {method, headers, body: method && '{}'})
  .then(async response => (await response.text(), response.status), error => error.cause?.code)
const file = async path => { while (!fs.existsSync(path)) await new Promise(done => setTimeout(done, 20)) }
const hooks = require('./hooks.js')({log, call, file})
require('node:http').createServer(async (req, res) => {
  if (req.url !== '/health') log('got ' + req.url)
  if (req.url === '/hold') {
    await file('release')
    log('continued with ' + await call('/function/store/'))
  }
  if (req.url === '/later') {
    res.writeHead(202).end()
    await file('release')
    log('continued with ' + await call('/function/store/'))
    const id = req.headers['slimfaas-element-id']
    return log('callback ' + await call('/async-function-callback/' + name + '/' + id + '/success', 'POST'))
  }
  if (req.url === '/feed') return res.writeHead(200, {'Content-Type': 'text/event-stream'}).write('data: 1\n\n')
  res.end('ok')
}).listen(process.env.PORT ?? 0, '127.0.0.1', () => (log('started'), hooks[name + ' starts']?.()))
process.on('SIGTERM', async () => { log('is stopping'); await hooks[name + ' stops']?.(); process.exit() })
`

// forBothStops runs test for a project that stops with its stack, and for one that leaves another running.
func forBothStops(t *testing.T, drainTimeout time.Duration, test func(t *testing.T, m Machine)) {
	requirePrograms(t, "node")
	for name, hasNeighbor := range map[string]bool{"last project": false, "one of two": true} {
		t.Run(name, func(t *testing.T) {
			harness.LimitedParallel(t)
			m := machineWithDrain(t, drainTimeout)
			if hasNeighbor {
				m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
			}
			test(t, m)
		})
	}
}

// endlessDrain is longer than a test may take, so a stop that waits for it fails.
const endlessDrain = time.Hour

func machineWithDrain(t *testing.T, drainTimeout time.Duration) Machine {
	commands := localCommands(t)
	return Machine{Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
		cmd := commands(ctx, dir, argv...)
		cmd.Env = append(cmd.Env, "EDGE_DRAIN="+drainTimeout.String())
		return cmd
	}}
}

// writeShop writes a project whose function shop depends on store. hooks has the members of stopScript's hooks.
func writeShop(t *testing.T, hooks, moreManifest string) (dir string) {
	return writeApp(t, "shop", map[string]string{
		"app.js":   stopScript,
		"hooks.js": "module.exports = ({log, call, file}) => ({" + hooks + "})",
		"slimfaas.local.yaml": `
functions:
  shop:
    command: node app.js shop
    shutdown: {timeoutSeconds: 600}
    annotations: {SlimFaas/DependsOn: store, SlimFaas/IdleTimeout: 1h}
  store:
    command: node app.js store
    annotations: {SlimFaas/SubscribeEvents: news, SlimFaas/IdleTimeout: 1h}
` + moreManifest,
	})
}

const stopScriptWorker = "processes:\n  worker: {command: node app.js worker, shutdown: {timeoutSeconds: 600}}\n"

// downInBackground runs `slimfaas down`. The result waits for its end.
func (u *Up) downInBackground() (wait func()) {
	ctx, cancel := context.WithTimeout(u.t.Context(), 2*waitTimeout)
	cmd := u.machine.Command(ctx, u.dir, "slimfaas", "down")
	if err := cmd.Start(); err != nil {
		u.t.Fatalf("starting slimfaas down: %v", err)
	}
	return func() {
		u.t.Helper()
		defer cancel()
		if err := cmd.Wait(); err != nil {
			u.t.Fatalf("slimfaas down: %v\n%s", err, readEventLog(u.dir))
		}
	}
}

func TestStoppingFunctionCanWriteEverywhere(t *testing.T) {
	forBothStops(t, endlessDrain, func(t *testing.T, m Machine) {
		dir := writeShop(t, `'shop stops': async () => {
  log('data ' + await call('/data/sets/state', 'POST'))
  log('dependency ' + await call('/function/store/sync', 'POST'))
  log('itself ' + await call('/function/shop/sync', 'POST'))
  log('own async ' + await call('/async-function/shop/own', 'POST'))
  log('other async ' + await call('/async-function/store/other', 'POST'))
  log('job ' + await call('/job/report', 'POST'))
  await call('/publish-event/news/event', 'POST')
}`, `jobs:
  report: {command: "echo report ran >>events.log", annotations: {SlimFaas/BackoffLimit: "0"}}
`)
		up := m.Up(t, dir)
		up.Get("/", "ok")
		up.runCLI("down")
		events := readEventLog(dir)
		wantSubstrings(t, events, "shop data 200", "shop dependency 200", "shop itself 503",
			"shop own async 202", "shop other async 202", "shop job 202")
		for _, unwanted := range []string{"got /own", "got /other", "got /event", "report ran"} {
			if strings.Contains(events, unwanted) {
				t.Errorf("events = %q, want no %q during the stop", events, unwanted)
			}
		}
		writeFile(t, dir, "hooks.js", "module.exports = () => ({})")
		up = m.Up(t, dir)
		for _, event := range []string{"shop got /own", "store got /other", "report ran"} {
			up.awaitEvent(event, 1)
		}
	})
}

func TestStopLetsRunningAttemptFinishWhileEverythingServes(t *testing.T) {
	for _, path := range []string{"/hold", "/later"} {
		t.Run(path[1:], func(t *testing.T) { checkAttemptFinishesDuringStop(t, path) })
	}
}

func checkAttemptFinishesDuringStop(t *testing.T, path string) {
	forBothStops(t, endlessDrain, func(t *testing.T, m Machine) {
		// The worker learns that the stop has begun when its events no longer arrive.
		up := m.Up(t, writeShop(t, `'worker starts': async () => {
  const fs = require('node:fs'), count = () => fs.readFileSync('events.log', 'utf8').split('got /event').length
  await file('publish')
  for (let before; before !== count();) { before = count(); await call('/publish-event/news/event', 'POST') }
  fs.writeFileSync('release', '')
}`, stopScriptWorker))
		up.runCLI("call", "shop", path, "--async")
		up.awaitEvent("shop got "+path, 1)
		writeFile(t, up.dir, "publish", "")
		up.awaitEvent("store got /event", 1)
		up.runCLI("down")
		if before, _, _ := strings.Cut(readEventLog(up.dir), "is stopping"); !strings.Contains(before, "continued with 200") {
			t.Errorf("events before the first stop signal = %q, want the attempt's call to succeed", before)
		}
	})
}

// The handler responds with 200 after its stop signal, without having done its work.
func TestAttemptThatOutlastsTheDrainIsRepeated(t *testing.T) {
	forBothStops(t, time.Second, func(t *testing.T, m Machine) {
		dir := writeShop(t, `'shop stops': async () => {
  require('node:fs').writeFileSync('release', '')
  while (!require('node:fs').readFileSync('events.log', 'utf8').includes('continued')) await call('/health')
  await call('/health')
}`, "")
		up := m.Up(t, dir)
		up.runCLI("call", "shop", "/hold", "--async")
		up.awaitEvent("shop got /hold", 1)
		up.runCLI("down")
		m.Up(t, dir).awaitEvent("shop got /hold", 2)
	})
}

func TestCallbackAfterTheDrainIsRefused(t *testing.T) {
	forBothStops(t, time.Second, func(t *testing.T, m Machine) {
		up := m.Up(t, writeShop(t, `'shop stops': async () => {
  require('node:fs').writeFileSync('release', '')
  while (!require('node:fs').readFileSync('events.log', 'utf8').includes('callback')) await call('/health')
}`, ""))
		up.runCLI("call", "shop", "/later", "--async")
		up.awaitEvent("shop got /later", 1)
		up.runCLI("down")
		wantSubstrings(t, readEventLog(up.dir), "shop callback 503")
	})
}

// The worker saves only when its requests have returned. The stop waits for that for ten minutes.
func TestStopEndsWaitsThatCannotEndByThemselves(t *testing.T) {
	const waitForCall = `'worker stops': async () => {
  const url = process.env.SLIMFAAS_URL, accepted = await fetch(url + '/async-function/store/')
  const began = Date.now()
  const status = await call('/async-calls/' + accepted.headers.get('slimfaas-element-id') + '?wait=60s')
  log('call ' + status + (Date.now() - began < 60000 ? ' early' : ' late'))
}`
	forBothStops(t, endlessDrain, func(t *testing.T, m Machine) {
		up := m.Up(t, writeShop(t, waitForCall, stopScriptWorker))
		up.awaitEvent("worker started", 1)
		up.runCLI("down")
		wantSubstrings(t, readEventLog(up.dir), "worker call 200 early")
	})
	t.Run("event stream", func(t *testing.T) {
		harness.LimitedParallel(t)
		up := machineWithDrain(t, endlessDrain).Up(t, writeShop(t,
			`'worker stops': async () => log('feed ' + await call('/function/store/feed'))`, stopScriptWorker))
		up.Get("/", "ok")
		up.awaitEvent("worker started", 1)
		up.runCLI("down")
		wantSubstrings(t, readEventLog(up.dir), "worker feed 200")
	})
}

// The process is a WebSocket worker. It submits a call for itself when it is told to stop, and waits for its result.
func TestStoppingProjectsWorkerGetsNoDelivery(t *testing.T) {
	forBothStops(t, endlessDrain, func(t *testing.T, m Machine) {
		up := m.Up(t, writeShop(t, `'worker starts': () => {
  const socket = new WebSocket(process.env.SLIMFAAS_URL.replace('http', 'ws') + '/ws')
  const send = (type, correlationId, payload) => socket.send(JSON.stringify({type, correlationId, payload}))
  socket.onopen = () => send(0, '1', {functionName: 'billing', configuration: {}})
  socket.onmessage = ({data}) => {
    const {type, correlationId, payload} = JSON.parse(data)
    if (type === 1) log('registered')
    if (type === 2) log('delivery ' + payload.path), send(3, correlationId, {elementId: payload.elementId, statusCode: 200})
  }
}, 'worker stops': async () => {
  const accepted = await fetch(process.env.SLIMFAAS_URL + '/async-function/billing/late')
  log('submitted ' + accepted.status)
  await call('/async-calls/' + accepted.headers.get('slimfaas-element-id') + '?wait=60s')
}`, stopScriptWorker))
		up.awaitEvent("worker registered", 1)
		up.runCLI("call", "billing", "/early", "--async")
		up.awaitEvent("worker delivery early", 1)
		up.runCLI("down")
		if events := readEventLog(up.dir); !strings.Contains(events, "submitted 202") || strings.Contains(events, "late") {
			t.Errorf("events = %q, want a call that is accepted and not delivered", events)
		}
	})
}

// The worker always has calls open. Without a scaler, only the supervisor can tell the edge to refuse them.
func TestBusyWorkerIsRefusedAndSaves(t *testing.T) {
	forBothStops(t, endlessDrain, func(t *testing.T, m Machine) {
		up := m.Up(t, writeShop(t, `'worker starts': () => {
  for (let i = 0; i < 8; i++) (async () => { for (;;) await call('/function/shop/health') })()
}, 'worker stops': async () => {
  log('call ' + await call('/function/shop/'))
  log('data ' + await call('/data/sets/state', 'POST'))
}`, stopScriptWorker))
		up.Get("/", "ok")
		up.awaitEvent("worker started", 1)
		scaler := up.scalerPID()
		harness.Must(t, syscall.Kill(scaler, syscall.SIGSTOP))
		resume := sync.OnceFunc(func() { _ = syscall.Kill(scaler, syscall.SIGCONT) })
		defer resume()
		awaitDown := up.downInBackground()
		up.awaitEvent("worker data 200", 1)
		resume()
		awaitDown()
		wantSubstrings(t, readEventLog(up.dir), "worker call 503")
	})
}

const savesWhenReleased = `'shop stops': async () => {
  await file('release')
  log('saved with ' + await call('/data/sets/state', 'POST') + ' ' + await call('/function/store/'))
}`

func TestWholeStackClosesItsPublicPortFirst(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	up := machineWithDrain(t, endlessDrain).Up(t, writeShop(t, savesWhenReleased, ""))
	up.Get("/", "ok")
	awaitDown := up.downInBackground()
	up.awaitEvent("shop is stopping", 1)
	storeURL := strings.Replace(up.URL, "shop.", "store.", 1)
	if !waitUntil(waitTimeout, func() bool { _, _, err := get(t.Context(), storeURL); return err != nil }) {
		t.Errorf("%s still responds while the stack stops", storeURL)
	}
	writeFile(t, up.dir, "release", "")
	awaitDown()
	wantSubstrings(t, readEventLog(up.dir), "shop saved with 200 200")
}

func TestStackOutlastsAProjectThatIsStillStopping(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	m := machineWithDrain(t, endlessDrain)
	blog := m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
	shop := m.Up(t, writeShop(t, savesWhenReleased, ""))
	shop.Get("/", "ok")
	awaitShop := shop.downInBackground()
	shop.awaitEvent("shop is stopping", 1)
	awaitBlog := blog.downInBackground()
	blog.awaitOutput("stopping")
	writeFile(t, shop.dir, "release", "")
	awaitShop()
	awaitBlog()
	wantSubstrings(t, readEventLog(shop.dir), "shop saved with 200 200")
}

// The first `up` is suspended, so that the second has taken its names, or started the next stack, before it looks.
func TestDownDoesNotWaitForTheNextUp(t *testing.T) {
	forBothStops(t, endlessDrain, func(t *testing.T, m Machine) {
		// It would wait for the next `up` for three of shop's grace periods.
		dir := writeShop(t, savesWhenReleased, "")
		first := m.Up(t, dir)
		first.Get("/", "ok")
		awaitDown := first.downInBackground()
		first.awaitEvent("shop is stopping", 1)
		harness.Must(t, first.cmd.Process.Signal(syscall.SIGSTOP))
		resume := sync.OnceFunc(func() { _ = first.cmd.Process.Signal(syscall.SIGCONT) })
		defer resume()
		writeFile(t, dir, "release", "")
		second := m.Up(t, dir)
		second.Get("/", "ok")
		resume()
		awaitDown()
		if status, body, err := get(t.Context(), second.URL); status != http.StatusOK {
			t.Errorf("the second `up` responds with %d %q (%v), want 200", status, body, err)
		}
	})
}
