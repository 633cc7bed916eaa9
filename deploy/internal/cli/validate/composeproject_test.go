package validate

import (
	"fmt"
	"strings"
	"testing"
)

// Allocations stand in for time, because they do not depend on the machine's load.
func TestWorkGrowsLinearlyWithComposeServices(t *testing.T) {
	allocations := func(services int) float64 {
		var file strings.Builder
		file.WriteString("services:\n")
		for i := range services {
			fmt.Fprintf(&file, "  f%d:\n    image: nginx\n    labels: {SlimFaas/Function: 'true'}\n", i)
			fmt.Fprintf(&file, "  client%d:\n    image: nginx\n    networks: [n%[1]d]\n    depends_on: [f%[1]d]\n", i)
		}
		return testing.AllocsPerRun(1, func() {
			if report, err := check(t, []byte(file.String())); err != nil || len(report.Functions) != services {
				t.Fatalf("checking %d functions failed: %v", services, err)
			}
		})
	}
	if growth := allocations(200) / allocations(50); growth > 4.4 {
		t.Errorf("4 times the services take %.1f times the allocations, want at most 4.4", growth)
	}
}

func TestCommonMistakesOfComposeFilesAreWarnings(t *testing.T) {
	t.Parallel()
	const (
		router  = "traefik.http.routers.app.rule: 'Host(`a.example.com`)'"
		service = "traefik.http.services.own.loadbalancer.server"
		leadsTo = router + ", traefik.http.routers.app.service: "
		bypass  = "the Traefik router app"
		two     = "SlimFaas/ReplicasAtStart: '2'"
		noClone = "would write to"
	)
	for _, c := range []struct{ labels, keys, want string }{
		{router, "", bypass},
		{leadsTo + "own@docker, " + service + ".port: '80'", "", bypass},
		{"traefik.tcp.routers.app.rule: 'HostSNI(`*`)'", "", bypass},
		{leadsTo + "slimfaas@file, " + service + ".port: '80'", "", ""},
		{leadsTo + "slimfaas", "", ""},
		{router + ", " + service + ".url: 'http://slimfaas:5000'", "", ""},
		{router + ", traefik.enable: 'false'", "", ""},
		{router + ", SlimFaas/ReplicasMin: '1'", "", ""},

		{"", "expose: [8080, 9000]", "the ports 8080, 9000, and SlimFaas guesses 9000"},
		{"", "expose: [8080, 9000/udp]", ""},
		{"SlimFaas/Port: '8080'", "expose: [8080, 9000]", ""},

		{"SlimFaas/Listen: 15432/tcp", "image: 'postgres:18'", "pg_isready"},
		{"SlimFaas/Listen: 5432/tcp", "image: own/db", "pg_isready"},
		{"SlimFaas/Listen: 5432/tcp", "image: postgres, healthcheck: {test: [CMD, pg_isready]}", ""},
		{"SlimFaas/Listen: 6379/tcp", "image: redis", ""},

		{two, "volumes: ['models:/models']", noClone + " models"},
		{two, "volumes: ['${DATA:-./data}:/data']", noClone},
		{`SlimFaas/Scale: '{"ReplicaMax": 3, "Target": {"Concurrency": 1}}'`, "volumes: ['./a:/a']", noClone},
		{two, "volumes: ['models:/models:ro', /cache, {type: tmpfs, target: /tmp}]", ""},
		{two, "volumes: ['models:/models'], deploy: {replicas: 2}", ""},
		{two + ", SlimFaas/CloneSharedVolumes: 'true'", "volumes: ['models:/models']", ""},
		{"", "volumes: ['models:/models']", ""},
	} {
		file := fmt.Sprintf("services: {app: {labels: {SlimFaas/Function: 'true', %s}, %s}}", c.labels, c.keys)
		report, err := check(t, []byte(file))
		if err != nil {
			t.Fatalf("checking %s failed: %v", file, err)
		}
		if len(report.Findings) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(report.Findings), c.want) {
			t.Errorf("findings for %s = %v, want %q", file, report.Findings, c.want)
		}
	}
}
