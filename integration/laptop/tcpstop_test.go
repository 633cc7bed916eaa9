package laptop

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// savingClient writes to Redis when it is asked to stop. Its arguments are its name and the port of Redis. The process
// first calls the stopped function, and is killed if that call is held.
const savingClient = `stop() {
  trap '' TERM
  [ $1 != process ] || curl -s --noproxy '*' "$SLIMFAAS_URL/function/shop/"
  echo "$1 got $(redis-cli -p $2 set $1 saved 2>&1)" >>events.log
  exit
}
trap 'stop "$@"' TERM
echo "$1 started" >>events.log
while :; do sleep 0.1; done
`

func TestTCPPortOutlastsItsClients(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli", "curl")
	for name, hasNeighbor := range map[string]bool{"last project": false, "one of two": true} {
		t.Run(name, func(t *testing.T) {
			m := Machine{Command: localCommands(t)}
			if hasNeighbor {
				m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
			}
			up := m.Up(t, writeApp(t, "shop", map[string]string{"client.sh": savingClient, "slimfaas.local.yaml": fmt.Sprintf(`
functions:
  shop: {command: [sh, client.sh, function, "%[1]d"], health: {none: true}}
  store:
    command: redis-server --bind 127.0.0.1 --port {port}
    annotations: {SlimFaas/Listen: %[1]d/tcp}
processes:
  consumer: {command: [sh, client.sh, process, "%[1]d"]}
jobs:
  report: {command: [sh, client.sh, job, "%[1]d"]}
`, unusedPort(t))}))
			up.runCLI("wake", "store", "--wait", waitTimeout.String())
			up.runCLI("run", "report")
			clients := []string{"function", "process", "job"}
			for _, client := range clients {
				up.awaitEvent(client+" started", 1)
			}
			up.runCLI("down")
			for _, client := range clients {
				if got, want := readEventLog(up.dir), client+" got OK"; !strings.Contains(got, want) {
					t.Errorf("events = %q, want them to contain %q", got, want)
				}
			}
			if got := readEventLog(up.dir); strings.Index(got, "job got") > strings.Index(got, "function got") {
				t.Errorf("events = %q, want the job to stop before the function that it may need", got)
			}
		})
	}
}

// waitingServer responds once the file "release" exists.
const waitingServer = `const fs = require('node:fs')
require('node:http').createServer((_, res) => {
  fs.appendFileSync('events.log', 'call started\n')
  const timer = setInterval(() => fs.existsSync('release') && (clearInterval(timer), res.end('ok')), 20)
}).listen(process.argv[2], '127.0.0.1', () => fs.appendFileSync('events.log', 'server started\n'))
`

// A running call may need a process, which can be a worker or the server of a debugUrl, or wait for a job run.
func TestStopWithTCPPortLetsCallsFinishFirst(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node")
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		"client.sh": savingClient,
		"server.js": waitingServer,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  shop: {debugUrl: "http://127.0.0.1:%[2]d"}
  store:
    command: redis-server --bind 127.0.0.1 --port {port}
    annotations: {SlimFaas/Listen: %[1]d/tcp}
processes:
  server: {command: [node, server.js, "%[2]d"]}
jobs:
  report: {command: [sh, client.sh, job, "%[1]d"]}
`, unusedPort(t), unusedPort(t)),
	}))
	up.runCLI("run", "report")
	up.awaitEvent("job started", 1)
	up.awaitEvent("server started", 1)
	edgeURL := strings.Replace(up.URL, "shop.localhost", "127.0.0.1", 1)
	var call sync.WaitGroup
	call.Go(func() {
		if status, body, err := get(t.Context(), up.URL); body != "ok" {
			t.Errorf("running call = %d %q (%v), want 200 %q", status, body, err, "ok")
		}
	})
	up.awaitEvent("call started", 1)
	call.Go(func() {
		waitUntil(waitTimeout, func() bool {
			_, _, err := get(t.Context(), edgeURL+"/ready")
			return err != nil
		})
		if got := readEventLog(up.dir); strings.Contains(got, "job got") {
			t.Errorf("events while a call is running = %q, want the job to go on", got)
		}
		writeFile(t, up.dir, "release", "")
	})
	up.runCLI("down")
	call.Wait()
	if got, want := readEventLog(up.dir), "job got OK"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}

func TestStopLetsQueryFinishOnServerWithDependency(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server")
	port := unusedPort(t)
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  shop: {command: slimfaas files .}
  store:
    command: redis-server --bind 127.0.0.1 --port {port}
    annotations: {SlimFaas/Listen: %d/tcp, SlimFaas/DependsOn: shop}
`, port),
	}))
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	harness.Must(t, err)
	defer conn.Close()
	harness.Must(t, conn.SetDeadline(time.Now().Add(waitTimeout)))
	replies := bufio.NewReader(conn)
	wantReply := func(want string) {
		if got, err := replies.ReadString('\n'); strings.TrimSpace(got) != want {
			t.Errorf("reply = %q (%v), want %q", got, err, want)
		}
	}
	_, err = io.WriteString(conn, "PING\r\nBLPOP nothing 4\r\n")
	harness.Must(t, err)
	wantReply("+PONG")
	var query sync.WaitGroup
	query.Go(func() {
		defer conn.Close()
		wantReply("*-1") // the timeout of BLPOP
	})
	up.runCLI("down")
	query.Wait()
}

// storeClient is a server that saves its state in Redis when it is asked to stop. It waits first, so that a Redis that
// is stopped at the same time is gone. Its arguments are its own port and the port or Unix socket of Redis. With a
// third, it closes its first connection, as a pool does with an idle one.
const storeClient = `const net = require('node:net')
const log = line => require('node:fs').appendFileSync('events.log', line + '\n')
const [ownPort, address, closesIdle] = process.argv.slice(2)
const dial = () => net.connect(isNaN(address) ? address : {port: address, host: '127.0.0.1'})
function start() {
  const first = dial().on('error', () => setTimeout(start, 50))
  first.on('connect', () => {
    if (closesIdle) first.end()
    net.createServer(c => c.on('error', () => {}).resume()).listen(ownPort, '127.0.0.1', () => log('server connected'))
    process.on('SIGTERM', () => setTimeout(() => {
      const store = closesIdle ? dial() : first
      if (store.destroyed) process.exit()
      store.on('data', reply => (log('server got ' + reply), process.exit())).on('error', () => process.exit())
      store.write('SET state saved\r\n')
    }, 500))
  })
}
start()
`

// detachedStore controls a Redis that is not its child, as a script with pg_ctl does for PostgreSQL.
const detachedStore = `trap 'redis-cli -p $1 shutdown nosave; exit' TERM
redis-server --bind 127.0.0.1 --port $1 --daemonize yes --pidfile redis.pid
while :; do sleep 0.1; done
`

// detachedUnixStore is like detachedStore, on the Unix socket store.sock.
const detachedUnixStore = `trap 'redis-cli -s store.sock shutdown nosave; exit' TERM
redis-server --port 0 --unixsocket store.sock --daemonize yes --pidfile redis.pid
while :; do sleep 0.1; done
`

func TestStoreOutlastsTheServerThatUsesIt(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node")
	// The first port is the server's, and the second the store's.
	const server = `server: {command: "node server.js {port} %[2]d", health: {tcp: true}, annotations: {SlimFaas/Listen: %[1]d/tcp`
	const redis = `store: {command: "redis-server --bind 127.0.0.1 --port %[2]d"`
	const redisWithTCPPort = `store: {command: "redis-server --port {port} --bind 127.0.0.1", annotations: {SlimFaas/Listen: %[2]d/tcp}}`
	for name, c := range map[string]struct{ functions, processes string }{
		"dependency":                 {server + ", SlimFaas/DependsOn: store}}, " + redis + `, annotations: {SlimFaas/Port: "%[2]d"}}`, ""},
		"dependency with a TCP port": {server + ", SlimFaas/DependsOn: store}}, " + redisWithTCPPort, ""},
		"process":                    {server + "}}", redis + "}"},
		"process without a client":   {strings.Replace(server, "%[2]d", "%[2]d idle", 1) + "}}", redis + "}"},
		"process on a Unix socket": {
			strings.Replace(server, "%[2]d", "store.sock", 1) + "}}",
			`store: {command: "redis-server --port 0 --unixsocket store.sock --dbfilename %[2]d.rdb"}`,
		},
		"process whose store is detached": {server + "}}", `store: {command: [sh, detached.sh, "%[2]d"]}`},
		"the server is a process":         {redisWithTCPPort, `server: {command: "node server.js %[1]d %[2]d"}`},
		"detached store without a client": {
			strings.Replace(server, "%[2]d", "%[2]d idle", 1) + "}}", `store: {command: [sh, detached.sh, "%[2]d"]}`,
		},
		"detached store on a Unix socket": {
			strings.Replace(server, "%[2]d", "store.sock", 1) + "}}", `store: {command: [sh, unix.sh, "%[2]d"]}`,
		},
	} {
		for projects, hasNeighbor := range map[string]bool{"last project": false, "one of two": true} {
			t.Run(name+", "+projects, func(t *testing.T) {
				m := Machine{Command: localCommands(t)}
				if hasNeighbor {
					m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
				}
				manifest := "functions: {" + c.functions + "}\nprocesses: {" + c.processes + "}"
				up := m.Up(t, writeApp(t, "shop", map[string]string{
					"server.js":           storeClient,
					"detached.sh":         detachedStore,
					"unix.sh":             detachedUnixStore,
					"slimfaas.local.yaml": fmt.Sprintf(manifest, unusedPort(t), unusedPort(t)),
				}))
				firstFunction, _, _ := strings.Cut(c.functions, ":")
				up.runCLI("wake", firstFunction, "--wait", waitTimeout.String())
				up.awaitEvent("server connected", 1)
				up.runCLI("down")
				if got, want := readEventLog(up.dir), "server got +OK"; !strings.Contains(got, want) {
					t.Errorf("events = %q, want them to contain %q", got, want)
				}
			})
		}
	}
}

// pooler forwards the connections to its first port to its second. It listens once the second does.
const pooler = `const net = require('node:net')
const [ownPort, storePort] = process.argv.slice(2)
const dial = () => net.connect(storePort, '127.0.0.1')
const forward = client => require('node:stream').pipeline(client, dial(), client, () => {})
function start() {
  const probe = dial().on('error', () => setTimeout(start, 50))
  probe.on('connect', () => (probe.end(), net.createServer(forward).listen(ownPort, '127.0.0.1')))
}
start()
`

// The store does not descend from the script that stops it, as with a service of the system.
func TestOutsideStoreOutlastsTheServerBehindAPooler(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli", "node")
	storePort := unusedPort(t)
	dir := writeApp(t, "shop", map[string]string{
		"server.js": storeClient,
		"pooler.js": pooler,
		"store.sh": `trap 'redis-cli -p $1 shutdown nosave; exit' TERM
echo "store started" >>events.log
while :; do sleep 0.1; done`,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  server: {command: "node server.js {port} %[2]d", annotations: {SlimFaas/Listen: %[1]d/tcp}}
processes:
  pooler: {command: "node pooler.js %[2]d %[3]d"}
  store: {command: [sh, store.sh, "%[3]d"]}
`, unusedPort(t), unusedPort(t), storePort),
	})
	store := exec.CommandContext(t.Context(), "redis-server", "--bind", "127.0.0.1", "--port", strconv.Itoa(storePort),
		"--dir", dir)
	harness.Must(t, store.Start())
	t.Cleanup(func() { _ = store.Wait() })
	up := Machine{Command: localCommands(t)}.Up(t, dir)
	up.runCLI("wake", "server", "--wait", waitTimeout.String())
	up.awaitEvent("server connected", 1)
	up.awaitEvent("store started", 1)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "server got +OK"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}

// None of the server's connections may make the consumer look like the script of a detached backend.
func TestProcessSavesWhileTCPServerUsesKnownBackend(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli", "node")
	m := Machine{Command: localCommands(t)}
	blogURL, err := url.Parse(m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"})).URL)
	harness.Must(t, err)
	// The first port is the server's, the second the store's, and the third is free.
	for name, c := range map[string]struct{ backendPort, process string }{
		"another TCP port": {"%[2]d", ""},
		"the HTTP port":    {blogURL.Port(), ""},
		"a declared port":  {"%[3]d", `cache: {command: [sh, detached.sh, "{port}"], port: %[3]d}`},
	} {
		t.Run(name, func(t *testing.T) {
			up := m.Up(t, writeApp(t, "shop", map[string]string{
				"client.sh":   savingClient,
				"server.js":   storeClient,
				"detached.sh": detachedStore,
				"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  server:
    command: node server.js {port} `+c.backendPort+`
    annotations: {SlimFaas/Listen: %[1]d/tcp, SlimFaas/DependsOn: store}
  store:
    command: redis-server --bind 127.0.0.1 --port {port}
    annotations: {SlimFaas/Listen: %[2]d/tcp}
processes:
  consumer: {command: [sh, client.sh, consumer, "%[2]d"]}
  `+c.process, unusedPort(t), unusedPort(t), unusedPort(t)),
			}))
			up.runCLI("wake", "server", "--wait", waitTimeout.String())
			up.awaitEvent("server connected", 1)
			up.awaitEvent("consumer started", 1)
			up.runCLI("down")
			if got, want := readEventLog(up.dir), "consumer got OK"; !strings.Contains(got, want) {
				t.Errorf("events = %q, want them to contain %q", got, want)
			}
		})
	}
}

func TestStopLetsQueryOfJobRunFinish(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli")
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		// With -r, redis-cli repeats a command on one connection.
		"migrate.sh": `redis-cli -p $1 -r 5 -i 1 incr steps | while read -r n; do echo "step $n" >>events.log; done`,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  store:
    command: redis-server --bind 127.0.0.1 --port {port}
    annotations: {SlimFaas/Listen: %[1]d/tcp}
jobs:
  migrate: {command: [sh, migrate.sh, "%[1]d"]}
`, unusedPort(t)),
	}))
	up.runCLI("run", "migrate")
	up.awaitEvent("step 1", 1)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "step 5"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}

// closingServer saves its state once its clients have gone, as Node.js servers commonly do.
const closingServer = `const log = line => require('node:fs').appendFileSync('events.log', line + '\n')
const server = require('node:net').createServer(c => c.on('error', () => {}).on('data', () => log('client connected')))
server.listen(process.argv[2], '127.0.0.1')
process.on('SIGTERM', () => server.close(() => log('saved')))
`

func TestStopDisconnectsIdleClientBeforeItsServer(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node")
	port := unusedPort(t)
	up := Machine{Command: localCommands(t)}.Up(t, writeApp(t, "shop", map[string]string{
		"server.js": closingServer,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  server: {command: [node, server.js, "{port}"], annotations: {SlimFaas/Listen: %d/tcp}}
`, port),
	}))
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	harness.Must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "hello")
	harness.Must(t, err)
	up.awaitEvent("client connected", 1)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "saved"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}
