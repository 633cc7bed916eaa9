//go:build compose

package allinone

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// standIn replaces an official image with programs of this machine.
type standIn struct {
	image    string
	programs []string // for standin.sh
	// instructions follow the official Dockerfile. None of these has USER or HEALTHCHECK.
	instructions []string
}

var (
	pythonStandIn = standIn{"python:3.13-slim", []string{"python", "pip"}, []string{
		"ENV PIP_NO_INDEX=1", `CMD ["python3"]`,
	}}
	caddyStandIn = standIn{"caddy:2.11", []string{"caddy"}, []string{
		"EXPOSE 80 443 443/udp 2019", "ENV XDG_CONFIG_HOME=/config XDG_DATA_HOME=/data", "WORKDIR /srv",
		`CMD ["caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"]`,
	}}
	nginxStandIn = standIn{"nginx:1.30", []string{"nginx"}, []string{
		"EXPOSE 80", "STOPSIGNAL SIGQUIT", `CMD ["nginx", "-g", "daemon off;"]`,
	}}
	postgresStandIn = standIn{"postgres:17", []string{"postgres"}, []string{
		"EXPOSE 5432", "STOPSIGNAL SIGINT", "ENV PGDATA=/var/lib/postgresql/data", "VOLUME /var/lib/postgresql/data",
		`ENTRYPOINT ["sh", "/entrypoint.sh"]`, `CMD ["postgres"]`,
	}}
)

func (s standIn) build(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	script := exec.CommandContext(t.Context(), "../standin.sh", append([]string{dir + "/files.tar"}, s.programs...)...)
	if out, err := script.CombinedOutput(); script.ProcessState.ExitCode() == 3 {
		skipUnlessCI(t, string(out))
	} else if err != nil {
		t.Fatalf("the stand-in for %s: %v\n%s", s.image, err, out)
	}
	dockerfile := "FROM scratch\nADD files.tar /\n" + strings.Join(s.instructions, "\n")
	if err := os.WriteFile(dir+"/Dockerfile", []byte(dockerfile), 0o600); err != nil {
		t.Fatal(err)
	}
	docker(t, "build", "-q", "-t", s.image, dir)
	t.Cleanup(func() { docker(t, "rmi", s.image) })
}

// The examples run unchanged, in their own directories and with their own idle timeouts.
func TestExamplesSleepAndWake(t *testing.T) {
	testkit.SkipIfShort(t)
	if os.Getenv("ENGINE_DIR") == "" {
		t.Skip("the engine is not ours: this test replaces official images")
	}
	t.Setenv("DOCKER_SOCKET_PATH", engineSocket())
	pythonStandIn.build(t)
	t.Run("python", func(t *testing.T) {
		p := startExample(t, "python")
		hello := func() error { return expectCurl(t, "<p>Hello, World!</p>200", publicURL+"/function/hello/") }
		eventually(t, "it responds", hello)
		p.awaitCleanExit("hello")
		if err := hello(); err != nil {
			t.Error(err)
		}
	})
	t.Run("home-caddy", func(t *testing.T) {
		caddyStandIn.build(t)
		checkHomeExample(t, "home-caddy", "/data/caddy/pki/authorities/local/root.crt", "200")
	})
	t.Run("home-nginx", func(t *testing.T) {
		nginxStandIn.build(t)
		checkHomeExample(t, "home-nginx", "/certificates/fullchain.pem", "404")
	})
}

// checkHomeExample takes the path of the CA in the proxy's container, and the proxy's own status for an unknown host.
func checkHomeExample(t *testing.T, name, caPath, unknownHostStatus string) {
	const site = "https://visits.localhost"
	postgresStandIn.build(t)
	p := startExample(t, name)
	eventually(t, "Flask responds", func() error { return expectCurl(t, flaskNotFound, "-k", site+"/missing") })
	ca := filepath.Join(t.TempDir(), "ca.pem")
	docker(t, "cp", p.containerOf("reverse-proxy")+":"+caPath, ca)
	expect := func(want string, args ...string) {
		t.Helper()
		if err := expectCurl(t, want, append(args, "--cacert", ca)...); err != nil {
			t.Error(err)
		}
	}
	// These requests come from the gateway, whose address is an operator's on the dashboard's port.
	gateway := docker(t, "network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", "slimfaas")
	visit := func(n int) string { return fmt.Sprintf("visit %d from %s over https\n200", n, gateway) }
	eventually(t, "the proxy is trusted", func() error { return expectCurl(t, "over https\n200", "-k", site) })
	var visits int
	if _, err := fmt.Sscanf(runCommand(t, "", "curl", "-sk", "--noproxy", "*", site), "visit %d", &visits); err != nil {
		t.Fatal(err)
	}
	expect(visit(visits+1), "-L", "http://visits.localhost",
		"-H", "X-Forwarded-For: 192.0.2.1", "-H", "X-Forwarded-Proto: http")
	for _, path := range []string{"/function/db/", "/explain/visits", "/status-functions"} {
		expect(flaskNotFound, site+path)
	}
	for _, host := range []string{"localhost", "127.0.0.1", "slimfaas", "db.localhost"} {
		// If one of these reached the API, it would also count as a visit.
		expect(unknownHostStatus, "-H", "Host: "+host, site+"/function/visits/")
	}

	p.awaitCleanExit("visits")
	p.awaitCleanExit("db")
	expect(visit(visits+2), site)

	// Without its application, the host name must not lead to the API.
	p.compose("rm", "-sf", "visits")
	eventually(t, "it is gone", func() error { return expectCurl(t, "404", publicURL+"/status-function/visits") })
	for _, path := range []string{"/function/db/", "/explain/db", "/status-functions"} {
		expect("503", site+path)
	}
}

const flaskNotFound = "check your spelling and try again.</p>\n404"

func startExample(t *testing.T, name string) composeProject {
	t.Helper()
	p := composeProject{t, "../../../docs/examples/" + name}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(runCommand(t, p.dir, "sh", "-c", "$COMPOSE logs --no-color --tail 30"))
		}
		p.compose("down", "-v")
	})
	p.compose("up", "-d")
	return p
}

func (p composeProject) awaitCleanExit(service string) {
	p.t.Helper()
	if code := docker(p.t, "wait", p.containerOf(service)); code != "0" {
		p.t.Fatalf("%s exited with %s", service, code)
	}
}

// expectCurl returns an error unless the response's body, followed by its status, ends in want.
func expectCurl(t *testing.T, want string, args ...string) error {
	t.Helper()
	options := []string{"-sS", "--noproxy", "*", "-w", "%{http_code}", "-m", fmt.Sprint(waitTimeout.Seconds())}
	out, err := exec.CommandContext(t.Context(), "curl", slices.Concat(options, args)...).CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), want) {
		return fmt.Errorf("curl %q printed %q, want %q at the end", args, out, want)
	}
	return nil
}
