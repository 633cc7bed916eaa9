//go:build compose

package allinone

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// awaitedFile has a database that calls can wake, and a migration that fails unless the database outlasts it. The
// database counts the migration's attempts.
const awaitedFile = hostProgramsHeader + `  db:
    <<: *shared
    labels: {<<: *fn, SlimFaas/Port: "6379", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "{idleSeconds}"}
    entrypoint: [redis-server, --protected-mode, "no", --save, ""]
    healthcheck: {test: [CMD, redis-cli, -e, ping], interval: 2s, retries: 60}
  migrate:
    <<: *private
    entrypoint: [sh, -c, "sleep {migrationSeconds} && test $$(redis-cli -h db incr attempts) -gt {failures}"]
    restart: on-failure:2
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *shared
    labels: *fn
    environment: {VERSION: "{version}"}
    depends_on: {migrate: {condition: service_completed_successfully}}
`

func TestDependencyStaysAwakeDuringUp(t *testing.T) {
	testkit.SkipIfShort(t)
	skipOnCompose1(t)
	deploy := func(p composeProject, idleSeconds, migrationSeconds, failures, version string) {
		p.t.Helper()
		p.write(strings.NewReplacer(
			"{idleSeconds}", idleSeconds,
			"{migrationSeconds}", migrationSeconds,
			"{failures}", failures,
			"{version}", version,
		).Replace(awaitedFile))
		p.compose("up", "-d")
		eventually(p.t, "web serves", helloCheck(p.t, "web"))
	}
	for name, nextVersion := range map[string]string{"after a sleep": "1", "after a sleep and a change": "2"} {
		t.Run(name, func(t *testing.T) {
			startOnProxyNetwork(t)
			p := newProject(t, "awaited")
			deploy(p, "300", "1", "0", "1")
			p.putToSleep("web", "db")
			deploy(p, "300", "1", "0", nextVersion)
		})
	}
	for name, failures := range map[string]string{"past its idle timeout": "0", "while the migration is retried": "2"} {
		t.Run(name, func(t *testing.T) {
			startOnProxyNetwork(t)
			p := newProject(t, "awaited")
			deploy(p, "2", "8", failures, "1")
			p.putToSleep("web")
			p.awaitState("db", "exited")
		})
	}
}

func TestWakeAfterNoStartWaitsForMigration(t *testing.T) {
	testkit.SkipIfShort(t)
	skipOnCompose1(t)
	startOnProxyNetwork(t)
	p := newProject(t, "unmigrated")
	p.write(hostProgramsHeader + `  migrate: {<<: *private, entrypoint: ["true"]}
  web: {<<: *shared, labels: *fn, depends_on: &migrated {migrate: {condition: service_completed_successfully}}}
  report: {<<: *shared, command: [echo, reported], labels: {SlimFaas/Job: "true"}, depends_on: *migrated}
`)
	p.compose("up", "--no-start")
	const advice = "migrate has not run; run in the project unmigrated: docker compose up -d web"
	awaitOutput(t, "explain web", advice, true)
	awaitOutput(t, "doctor", advice, true) // while it sleeps
	if status, body, _ := sendRequest(t, http.MethodPost, "/async-function/web/hello/x"); status != http.StatusAccepted {
		t.Fatalf("the async call got %d %s, want 202", status, body)
	}
	traffic := startVisitor(t, publicURL+"/function/web/hello/x")
	expectJobOutput(t, "report", "reported") // job runs are not held
	awaitOutput(t, "doctor", advice, true)
	p.compose("run", "-T", "--rm", "migrate")
	for _, v := range traffic.finish() {
		if v.status != http.StatusOK {
			t.Fatalf("a request got %d %s, want it to wait for 200", v.status, v.body)
		}
	}
	awaitOutput(t, "doctor", advice, false)
	awaitOutput(t, "doctor", "no dead letters", true)
}
