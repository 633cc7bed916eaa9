//go:build compose

package allinone

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// readExample returns a Compose file of the manual with local images and a short idle timeout.
func readExample(t *testing.T, page, heading string, replacements ...string) string {
	t.Helper()
	const label = `SlimFaas/Function: "true"`
	replacements = append(replacements, label, label+"\n      SlimFaas/TimeoutSecondBeforeSetReplicasMin: 1s")
	return strings.NewReplacer(replacements...).Replace(readDocsBlock(t, page, heading, "yaml"))
}

func TestDocsExampleWithPrivateDatabase(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	file := readExample(t, dockerPage, "### Keep a database on a private network",
		"your/wiki", demoImage, "redis:8", importRedisImage(t))
	startOnProxyNetwork(t)
	p := startProject(t, "wiki", file)
	p.awaitState("db", "exited")
	for _, path := range []string{"/function/db/", "/async-function/db/"} {
		status, body, _ := sendRequest(t, http.MethodPost, path)
		if status != http.StatusServiceUnavailable || !strings.Contains(body, "shares no network") {
			t.Errorf(`POST %s = %d %s, want 503 with "shares no network"`, path, status, body)
		}
	}

	docker(t, "network", "rm", "wiki_default")
	awaitOutput(t, "doctor", "wiki_default no longer exists", true)
	p.followAdvice("db", "docker compose up -d --force-recreate")
	eventually(t, "the wiki wakes", helloCheck(t, "wiki"))
	p.awaitState("db", "exited")

	// The dump outlasts the idle timeout, because Redis waits 5 seconds before it sends one.
	runDocumentedCommands(t, p.dir, strings.NewReplacer(
		"slimfaas wake", "docker exec "+proxyContainer+" /edge wake", "pg_dumpall -U postgres", "redis-cli --rdb -",
	).Replace(readDocsBlock(t, dockerPage, "## Back up a sleeping database", "sh")))
	if dump, err := os.ReadFile(filepath.Join(p.dir, "backup.sql")); !strings.HasPrefix(string(dump), "REDIS") {
		t.Errorf("the backup is %q, %v", dump, err)
	}
	p.awaitState("db", "exited")
}

func TestDocsExampleWithBorrowedNetwork(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	startOnProxyNetwork(t)
	startContainer(t, "secret", "--network", "proxy", "-l", "SlimFaas/Function=true",
		"-l", "SlimFaas/DefaultVisibility=Private", demoImage)
	file := readExample(t, dockerPage, "### Use another container's network",
		"your/vpn", demoImage, "your/downloads", demoImage+"\n    environment: [PORT=9091]")
	p := startProject(t, "media", file)
	canCall := func(path string) bool {
		return exec.CommandContext(t.Context(), "docker", "exec", p.containerOf("downloads"),
			"/demo-function", "health", "http://"+proxyContainer+":5000"+path).Run() == nil
	}
	wakeAndExpectInternal := func(want bool) {
		t.Helper()
		docker(t, "exec", proxyContainer, "/edge", "wake", "downloads", "--wait", "1m")
		docker(t, "exec", "-d", p.containerOf("downloads"), "/demo-function", "sleep", "1h")
		eventually(t, "it responds", helloCheck(t, "downloads"))
		if !canCall("/function/downloads/health") || canCall("/function/secret/health") != want {
			t.Errorf("it must reach SlimFaas, and be internal: %v", want)
		}
	}
	p.awaitState("downloads", "exited")
	wakeAndExpectInternal(false)

	docker(t, "restart", p.containerOf("vpn"))
	p.followAdvice("downloads", "docker restart "+p.containerOf("downloads"))
	eventually(t, "it responds after the restart", helloCheck(t, "downloads"))

	docker(t, "rm", "-f", p.containerOf("vpn"))
	p.followAdvice("downloads", "docker compose up -d --force-recreate downloads")
	eventually(t, "it responds with a new owner", helloCheck(t, "downloads"))

	p.compose("down")
	p.apply(strings.Replace(file, "  vpn:\n",
		"  vpn:\n    labels: [SlimFaas/Function=true, SlimFaas/TimeoutSecondBeforeSetReplicasMin=1]\n", 1))
	p.awaitState("vpn", "exited")
	wakeAndExpectInternal(true)
}

func TestDoctorReportsAmbiguousDNSNames(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	startOnProxyNetwork(t)
	const file = projectHeader + "  app: {<<: *demo, networks: [default, proxy], labels: *fn}\n  db: {<<: *demo}\n"
	projects := []composeProject{startProject(t, "photos", file), startProject(t, "wiki", file)}
	awaitOutput(t, "doctor", "The projects photos and wiki share the DNS name db on the network proxy", true)
	for _, p := range projects {
		p.apply(strings.Replace(file, "{<<: *demo}", "{<<: *demo, networks: [default]}", 1))
	}
	awaitOutput(t, "doctor", "share the DNS name", false)
}

// These examples add services to the file of the quick start.
func TestDocsExamplesThatExtendTheQuickStart(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	postgres := importPostgresImage(t) + `
    user: nobody
    command: [sh, -c, "test -d /tmp/db || initdb --no-sync --locale=C -A trust -U shop /tmp/db;
      exec postgres -D /tmp/db -h 0.0.0.0 -k /tmp"]`
	replacer := strings.NewReplacer("your/shop", demoImage, "/var/run/docker.sock:", engineSocket()+":", `"10m"`, `"1"`)
	p := startProject(t, "shop",
		replacer.Replace(readDocsBlock(t, composePage, "## Add SlimFaas to the Compose file", "yaml")))
	for _, example := range []struct{ lastToSleep, file string }{
		{"shop", readDocsBlock(t, dockerPage, "## Make a service a function", "yaml")},
		{"postgres", readExample(t, "docs/guides/dependencies.md", "## PostgreSQL with Docker Compose",
			"postgres:16", postgres)},
	} {
		path := filepath.Join(p.dir, "docker-compose.override.yml")
		if err := os.WriteFile(path, []byte(replacer.Replace(example.file)), 0o600); err != nil {
			t.Fatal(err)
		}
		p.compose("up", "-d")
		p.awaitState(example.lastToSleep, "exited")
		eventually(t, "the shop wakes", helloCheck(t, "shop"))
	}
}
