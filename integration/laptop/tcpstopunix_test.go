package laptop

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// closingClient listens on app.sock, and is connected to the given port or Unix socket of Redis. When it is asked to
// stop, it waits for its own clients to disconnect, and then saves its state.
const closingClient = `const net = require('node:net')
const log = line => require('node:fs').appendFileSync('events.log', line + '\n')
const address = process.argv[2]
const server = net.createServer(c => (c.on('error', () => {}).resume(), log('proxy connected')))
let store
function start() {
  store = net.connect(isNaN(address) ? address : {port: address, host: '127.0.0.1'}, () => store.write('PING\r\n'))
  store.on('error', () => server.listening || setTimeout(start, 50)).once('data', () => server.listen('app.sock'))
}
start()
process.on('SIGTERM', () => server.close(() => setTimeout(() => {
  log('closed')
  if (store.destroyed) process.exit()
  store.on('data', reply => (log('app got ' + reply), process.exit())).on('close', () => process.exit())
  store.write('SET state saved\r\n')
}, 500)))
`

// unixProxy listens on the given TCP port, and keeps a connection to app.sock, as nginx does for an event stream.
const unixProxy = `const net = require('node:net')
const dial = () => net.connect('app.sock').on('error', () => setTimeout(dial, 50))
net.createServer(c => c.on('error', () => {}).resume()).listen(process.argv[2], '127.0.0.1', dial)
`

// detachedProxy controls a proxy that is not its child, as `docker run` does.
const detachedProxy = `trap 'kill $(cat proxy.pid); exit' TERM
(env -i PATH="$PATH" setsid node proxy.js 0 & echo $! >proxy.pid)
while :; do sleep 0.1; done
`

// redisWithUnixSocket is a function for a manifest whose first argument is the TCP port.
const redisWithUnixSocket = `store: {
  command: "redis-server --bind 127.0.0.1 --port {port} --unixsocket store.sock",
  annotations: {SlimFaas/Listen: %[1]d/tcp, SlimFaas/ReplicasMin: "1"}}`

// stopBehindProxy starts a project with closingClient and a proxy, stops it, and returns its events.
func stopBehindProxy(t *testing.T, manifest string, hasNeighbor bool) string {
	t.Helper()
	m := Machine{Command: localCommands(t)}
	if hasNeighbor {
		m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
	}
	up := m.Up(t, writeApp(t, "shop", map[string]string{
		"app.js":              closingClient,
		"proxy.js":            unixProxy,
		"detached.sh":         detachedProxy,
		"slimfaas.local.yaml": manifest,
	}))
	up.awaitEvent("proxy connected", 1)
	up.runCLI("down")
	return readEventLog(up.dir)
}

func TestProcessBehindAProxySavesItsState(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node")
	const proxyProcess = `proxy: {command: "node proxy.js %[2]d"}`
	const proxyFunction = `, proxy: {command: "node proxy.js {port}", health: {tcp: true},
  annotations: {SlimFaas/Listen: %[2]d/tcp, SlimFaas/ReplicasMin: "1"}}`
	for name, c := range map[string]struct{ functions, processes string }{
		"process, Unix socket":  {"", `app: {command: "node app.js store.sock"}, ` + proxyProcess},
		"process, TCP port":     {"", `app: {command: "node app.js %[1]d"}, ` + proxyProcess},
		"function, Unix socket": {proxyFunction, `app: {command: "node app.js store.sock"}`},
		"function, TCP port":    {proxyFunction, `app: {command: "node app.js %[1]d"}`},
	} {
		for projects, hasNeighbor := range map[string]bool{"last project": false, "one of two": true} {
			t.Run(name+", "+projects, func(t *testing.T) {
				manifest := "functions: {" + redisWithUnixSocket + c.functions + "}\nprocesses: {" + c.processes + "}"
				got := stopBehindProxy(t, fmt.Sprintf(manifest, unusedPort(t), unusedPort(t)), hasNeighbor)
				if want := "app got +OK"; !strings.Contains(got, want) {
					t.Errorf("events = %q, want them to contain %q", got, want)
				}
			})
		}
	}
}

// The proxy looks like a backend, so it stops after the process that waits for it to disconnect.
func TestClientThatWaitsForItsProxyIsNotKilled(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node", "setsid")
	const manifest = "functions: {" + redisWithUnixSocket + `}
processes:
  app: {command: "node app.js %[1]d"}
  proxy: {command: [sh, detached.sh]}
`
	for name, hasNeighbor := range map[string]bool{"last project": false, "one of two": true} {
		t.Run(name, func(t *testing.T) {
			got := stopBehindProxy(t, fmt.Sprintf(manifest, unusedPort(t)), hasNeighbor)
			if want := "closed"; !strings.Contains(got, want) {
				t.Errorf("events = %q, want them to contain %q", got, want)
			}
		})
	}
}

// unixStore is a TCP server that also listens on store.sock, and saves its state once the clients there have gone.
const unixStore = `const net = require('node:net')
const log = line => require('node:fs').appendFileSync('events.log', line + '\n')
net.createServer(c => c.on('error', () => {}).resume()).listen(process.argv[2], '127.0.0.1')
const server = net.createServer(c => (c.on('error', () => {}).resume(), log('client connected'))).listen('store.sock')
process.on('SIGTERM', () => server.close(() => (log('saved'), process.exit())))
`

// stubbornClient listens, is connected to store.sock, and ignores SIGTERM.
const stubbornClient = `const net = require('node:net')
process.on('SIGTERM', () => {})
const dial = () => net.connect('store.sock').on('error', () => setTimeout(dial, 50))
net.createServer().listen(0, '127.0.0.1', dial)
`

// The client gets a second grace period, because the cache may be a backend. No edge can close its Unix connection.
func TestServerOutlastsClientThatIgnoresSIGTERM(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node")
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		"store.js":  unixStore,
		"client.js": stubbornClient,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  store:
    command: node store.js {port}
    shutdown: {timeoutSeconds: 10}
    annotations: {SlimFaas/Listen: %[1]d/tcp}
processes:
  client: {command: [node, client.js], shutdown: {timeoutSeconds: 1}}
  cache: {command: "redis-server --bind 127.0.0.1 --port {port}", port: %[2]d}
`, unusedPort(t), unusedPort(t)),
	}))
	up.runCLI("wake", "store", "--wait", waitTimeout.String())
	up.awaitEvent("client connected", 1)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "saved"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}

// flushingServer listens on its first port once Redis has responded on the second. When it is asked to stop, it waits,
// and then saves its state over the same connection.
const flushingServer = `const net = require('node:net')
const log = line => require('node:fs').appendFileSync('events.log', line + '\n')
const [ownPort, storePort] = process.argv.slice(2)
const server = net.createServer(c => c.on('error', () => {}).resume())
let store
function start() {
  store = net.connect(storePort, '127.0.0.1', () => store.write('PING\r\n')).on('error', () => {})
  store.on('close', () => server.listening ? process.exit() : setTimeout(start, 50))
  store.once('data', () => server.listen(ownPort, '127.0.0.1', () => log('server connected')))
}
start()
process.on('SIGTERM', () => setTimeout(() => {
  store.on('data', reply => (log('server got ' + reply), process.exit())).write('SET state saved\r\n')
}, 500))
`

// The second proxy is connected to a TCP server, as a client is, and only a Unix connection leads to it.
func TestServerSavesThroughTwoProxies(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node", "haproxy")
	const proxyConfig = "listen proxy\n mode tcp\n bind %s\n server next %s\n"
	storePort, proxyPort := unusedPort(t), unusedPort(t)
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		"server.js":  flushingServer,
		"first.cfg":  fmt.Sprintf(proxyConfig, fmt.Sprintf("127.0.0.1:%d", proxyPort), "unix@second.sock"),
		"second.cfg": fmt.Sprintf(proxyConfig, "unix@second.sock", "unix@store.sock"),
		"slimfaas.local.yaml": fmt.Sprintf("functions: {"+redisWithUnixSocket+`,
  server: {command: "node server.js {port} %[2]d", health: {tcp: true},
    annotations: {SlimFaas/Listen: %[3]d/tcp, SlimFaas/ReplicasMin: "1"}}}
processes:
  first: {command: haproxy -f first.cfg}
  second: {command: haproxy -f second.cfg}
`, storePort, proxyPort, unusedPort(t)),
	}))
	up.awaitEvent("server connected", 1)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "server got +OK"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}

// mutualPeer is connected to its peer's Unix socket. Its arguments are its name, that of its peer, and its TCP port.
// The server saves its state once the backend has disconnected.
const mutualPeer = `const net = require('node:net')
const log = line => require('node:fs').appendFileSync('events.log', line + '\n')
const [name, peer, port] = process.argv.slice(2)
net.createServer(c => c.on('error', () => {}).resume()).listen(port, '127.0.0.1')
const server = net.createServer(c => (c.on('error', () => {}).resume(), log('accepted'))).listen(name + '.sock')
const dial = () => net.connect(peer + '.sock').on('error', () => setTimeout(dial, 50))
dial()
if (name === 'server') process.on('SIGTERM', () => server.close(() => (log('saved'), process.exit())))
`

func TestServerThatWaitsForItsBackendIsNotKilled(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		"peer.js": mutualPeer,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  server:
    command: node peer.js server backend {port}
    health: {tcp: true}
    annotations: {SlimFaas/Listen: %d/tcp, SlimFaas/ReplicasMin: "1"}
processes:
  backend: {command: node peer.js backend server 0}
`, unusedPort(t)),
	}))
	up.awaitEvent("accepted", 2)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "saved"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}
