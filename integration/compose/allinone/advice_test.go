//go:build compose

package allinone

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// dependsOnLabel is what Compose makes of depends_on since version 2.
const dependsOnLabel = `com.docker.compose.depends_on: "NAME:service_started:false"`

// adviceCases are services about which the Docker agent gives advice. «a|b» stands for a before the advice is followed,
// and for b afterwards. NAME is the function's name.
var adviceCases = []struct{ name, advice, services string }{
	{"application", "one of these networks: [proxy]", `NAME: {<<: *demo, labels: *fn, networks: [default«|, proxy»]}`},
	{"host", "remove network_mode:", `NAME: {image: ` + demoImage + `, labels: *fn,
    «network_mode: host, command: [sleep, 1h]|networks: [proxy]»}`},
	{"borrower", "SlimFaas/Port names its port", `vpn: {<<: *demo, command: [sleep, 1h]}
  NAME: {image: ` + demoImage + `, network_mode: "service:vpn", labels: {<<: *fn«|, SlimFaas/Port: '"8080"'»}}`},
	{"untrusted", "Untrusted too", `owner: {<<: *demo, labels: {<<: *fn«|, SlimFaas/DefaultTrust: Untrusted»}}
  NAME: {image: ` + demoImage + `, network_mode: "service:owner", environment: [PORT=9000],
    labels: {<<: *fn, SlimFaas/Port: "9000", SlimFaas/DefaultTrust: Untrusted}}`},
	{"published", "remove ports:", `NAME: {<<: *demo, labels: *fn«, ports: ["127.0.0.1::8080"]|»}`},
	{"ports", `add the label SlimFaas/Port: "8080"`,
		`NAME: {<<: *demo, expose: ["9000"], labels: {<<: *fn«|, SlimFaas/Port: "8080"»}}`},
	{"refusing", "if the application listens on another port",
		`NAME: {<<: *demo, environment: [PORT=9000], labels: {<<: *fn«|, SlimFaas/Port: "9000"»}}`},
	{"portless", `expose: ["8080"]`,
		`NAME: {<<: *demo, image: slimfaas-e2e/bare, command: [/demo-function], labels: *fn«|, expose: ["8080"]»}`},
	{"task", "restart: unless-stopped", `NAME: {<<: *demo, labels: *fn,
    «image: slimfaas-e2e/bare, command: [/demo-function, sleep, 1ms]|restart: unless-stopped»}`},
	{"daemon", "must stay in the foreground", `NAME: {<<: *demo, labels: *fn«, command: [sleep, 1ms]|»}`},
	{"member", "use restart: unless-stopped",
		`NAME: {<<: *demo, restart: «always|unless-stopped», labels: {<<: *fn, SlimFaas/ExclusiveGroup: gpu}}`},
	{"volume", `SlimFaas/CloneSharedVolumes: "true"`, `NAME: {<<: *demo, volumes: [".:/data"],
    labels: {<<: *fn, SlimFaas/ReplicasAtStart: "2"«|, SlimFaas/CloneSharedVolumes: "true"»}}`},
	{"idlecheck", "did you mean contains?",
		`NAME: {<<: *demo, labels: {<<: *fn, SlimFaas/IdleCheck: '{"path": "/health", "«C|c»ontains": "OK"}'}}`},
	{"needed", "make client a function", `NAME: {<<: *demo, labels: *fn}
  client: {<<: *demo, depends_on: [NAME], labels: {` + dependsOnLabel + `«|, <<: *fn»}}`},
	{"private-db", "leave it on its private network", `NAME: {<<: *demo, networks: [default], labels: *fn}
  NAME-app: {<<: *demo, networks: [default, proxy], labels: {<<: *fn«|, SlimFaas/DependsOn: NAME»}}`},
	{"probed-db", "a healthcheck: instead", `NAME: {<<: *demo, networks: [default], labels: {<<: *fn«,
    SlimFaas/Health: '{"tcp": true}'}|}, healthcheck: {test: [CMD, /demo-function, sleep, 1ms]}»}
  NAME-app: {<<: *demo, networks: [default, proxy], labels: {<<: *fn, SlimFaas/DependsOn: NAME}}`},
}

var alternativesPattern = regexp.MustCompile(`«([^|]*)\|([^»]*)»`)

// After following the advice, the function must sleep and wake, and the advice must be gone.
func TestFollowingTheAgentsAdvice(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	runCommand(t, "../../../bin", "sh", "-c", "tar -c demo-function | docker import - slimfaas-e2e/bare")
	t.Cleanup(func() { docker(t, "rmi", "slimfaas-e2e/bare") })
	startOnProxyNetwork(t)
	for _, c := range adviceCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			file := projectHeader + "  " + strings.ReplaceAll(c.services, "NAME", c.name)
			p := startProject(t, c.name, alternativesPattern.ReplaceAllString(file, "$1"))
			eventually(t, "explain advises "+c.advice, func() error {
				sendRequest(t, http.MethodPost, "/wake-function/"+c.name)
				if out := runEdgeCommand(t, "explain "+c.name); !strings.Contains(out, c.advice) {
					return fmt.Errorf("it says: %s", out)
				}
				return nil
			})
			p.apply(alternativesPattern.ReplaceAllString(file, "$2"))
			p.awaitState(c.name, "exited")
			eventually(t, "it wakes", helloCheck(t, strings.Replace(c.name, "-db", "-db-app", 1)))
			awaitOutput(t, "explain "+c.name, c.advice, false)
		})
	}
	t.Run("minimum", func(t *testing.T) {
		file := projectHeader + strings.ReplaceAll(`  NAME: {<<: *demo, labels: {<<: *fn«|, SlimFaas/ReplicasMin: "1"»}}
  user: {<<: *demo, depends_on: [NAME], labels: {`+dependsOnLabel+`}}`, "NAME", "minimum")
		p := startProject(t, "minimum", alternativesPattern.ReplaceAllString(file, "$1"))
		awaitOutput(t, "explain minimum", `or set SlimFaas/ReplicasMin: "1" here`, true)
		p.awaitState("minimum", "exited")
		p.apply(alternativesPattern.ReplaceAllString(file, "$2"))
		awaitOutput(t, "explain minimum", "is not a function", false)
		eventually(t, "the service reaches it", p.connectionCheck("user", "minimum:8080"))
	})
	t.Run("rm", func(t *testing.T) {
		args := []string{"--network", "proxy", "-l", "SlimFaas/Function=true", "-l", "app=rm", demoImage}
		id := docker(t, append([]string{"run", "-d", "--rm"}, args...)...)
		awaitOutput(t, "explain rm", "start it without --rm", true)
		docker(t, "stop", id)
		startContainer(t, "kept", args...)
		awaitOutput(t, "explain rm", "--rm", false)
		eventually(t, "it responds", helloCheck(t, "rm"))
	})
}

func TestFollowingTheAdviceOfTCPPorts(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	image := importRedisImage(t)
	startOnProxyNetwork(t, "-e", "EDGE_LISTEN_PORTS=6379,9091", "-p", "127.0.0.1:36379:6379")
	file := func(labels string) string {
		return projectHeader + "  cache: {<<: *demo, image: " + image + `, command: [redis-server, --protected-mode, "no"],
    expose: ["6379"], labels: {<<: *fn, ` + labels + "}}"
	}
	ping := func() error {
		return exec.CommandContext(t.Context(), "redis-cli", "-e", "-h", "127.0.0.1", "-p", "36379", "ping").Run()
	}
	p := startProject(t, "tcp", file(`SlimFaas/Listen: "9091/tcp, 7000/tcp", SlimFaas/Health: '{"path": "/"}'`))
	awaitOutput(t, "explain cache", "or choose one of 6379", true)
	awaitOutput(t, "explain cache", "possibly one of SlimFaas; choose another port", true)
	awaitOutput(t, "explain cache", `SlimFaas/Health: '{"tcp": true}'`, true)

	const labels = `SlimFaas/Listen: 6379/tcp, SlimFaas/Health: '{"tcp": true}'`
	p.apply(file(labels))
	p.awaitState("cache", "exited")
	if ping() == nil {
		t.Fatal("the host was admitted")
	}
	gateway := docker(t, "inspect", "-f", "{{.NetworkSettings.Networks.proxy.Gateway}}", proxyContainer)
	awaitOutput(t, "explain cache", gateway+" is not an internal caller", true)
	awaitOutput(t, "explain cache", "publish the port on 127.0.0.1 only", true)

	p.apply(file(labels + ", SlimFaas/TcpAllowFrom: " + gateway))
	eventually(t, "the host is admitted", ping)
	for _, host := range []string{"::1", gateway} {
		if conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", net.JoinHostPort(host, "36379")); err == nil {
			_ = conn.Close()
			t.Errorf("the port is also published on %s", host)
		}
	}
}

// connectionCheck returns a check that a service reaches a demo function at address.
func (p composeProject) connectionCheck(service, address string) func() error {
	return func() error {
		return exec.CommandContext(p.t.Context(), "docker", "exec", p.containerOf(service),
			"/demo-function", "health", "http://"+address+"/health").Run()
	}
}

func TestFollowingTheAdviceAboutLowPortsAndGroups(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	startOnProxyNetwork(t, "-e", "EDGE_LISTEN_PORTS=1023,1024", "--sysctl", "net.ipv4.ip_unprivileged_port_start=1024")
	file := func(labels string) string {
		return projectHeader + `  holder: {<<: *demo, labels: {SlimFaas/Function: "true", SlimFaas/ExclusiveGroup: gpu}}
  target: {<<: *demo, labels: {<<: *fn, ` + labels + "}}"
	}
	p := startProject(t, "group", file("SlimFaas/Listen: 1023/tcp"))
	awaitOutput(t, "explain target", "choose one above 1023", true)

	p.apply(file("SlimFaas/Listen: 1024/tcp, SlimFaas/ExclusiveGroup: gpu"))
	p.awaitState("target", "exited")
	eventually(t, "the holder has the group", helloCheck(t, "holder"))
	connect := p.connectionCheck("holder", proxyContainer+":1024")
	eventually(t, "the holder's connection is refused", func() error {
		err := connect()
		if out := runEdgeCommand(t, "explain target"); err == nil || !strings.Contains(out, "cannot share a") {
			return fmt.Errorf("explain says: %s", out)
		}
		return nil
	})

	p.apply(file("SlimFaas/Listen: 1024/tcp"))
	p.awaitState("target", "exited")
	eventually(t, "the connection wakes the target", connect)
}
