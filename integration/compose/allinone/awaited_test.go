//go:build compose

package allinone

import (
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
