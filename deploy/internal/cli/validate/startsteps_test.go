package validate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// checkWithInclude checks a file that includes the definitions of its configs, secrets and networks.
func checkWithInclude(t *testing.T, services string) *Report {
	t.Helper()
	const included = `configs: {inline: {content: text}, variable: {environment: SITE}, file: {file: site.conf}}
secrets: {password: {environment: PASSWORD}, key: {file: key.pem}}
networks: {proxy: {external: true}}
`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "common.yaml"), []byte(included), 0o600); err != nil {
		t.Fatal(err)
	}
	file := `include: [common.yaml]
x-fn: &fn {SlimFaas/Function: "true", SlimFaas/Port: "80"}
networks: {other: {external: true}}
configs: {own: {content: text}}
services:
` + services
	report, err := CheckFile(t.Context(), []byte(file), Source{Path: filepath.Join(dir, "compose.yaml")})
	if err != nil {
		t.Fatalf("CheckFile(%s): %v", services, err)
	}
	return report
}

func TestWarningsAboutWhatOnlyComposeDoesAtStart(t *testing.T) {
	t.Parallel()
	for service, want := range map[string]string{
		`labels: *fn, configs: [own]`:                           "the inline config own; define it with file:",
		`labels: *fn, configs: [{source: inline, target: /a}]`:  "the inline config inline",
		`labels: *fn, configs: [file, variable]`:                "the inline config variable",
		`labels: *fn, secrets: [key, password]`:                 "the inline secret password",
		`labels: *fn, post_start: [{command: chown}]`:           "without post_start",
		`labels: *fn, pre_start: [{command: migrate}]`:          "without pre_start",
		`labels: *fn, pre_stop: [{command: save}]`:              "without pre_stop",
		`labels: {SlimFaas/Job: "true"}, secrets: [password]`:   "its runs lack the inline secret",
		`labels: *fn, configs: [file], secrets: [key]`:          "",
		`configs: [inline], post_start: [{command: something}]`: "",
	} {
		findings := checkWithInclude(t, "  site: {image: site, "+service+"}").Findings
		if len(findings) != min(len(want), 1) || !strings.Contains(fmt.Sprint(findings), want) {
			t.Errorf("findings for {%s} = %v, want %q", service, findings, want)
		}
	}
}

func TestServiceThatJoinsAFunction(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"pid", "ipc"} {
		const site = "  site: {labels: *fn}\n"
		report := checkWithInclude(t, site+"  side: {labels: *fn, "+key+`: "service:site"}`)
		if got, want := strings.Join(report.Functions, "|"), "depends on site"; !strings.Contains(got, want) {
			t.Errorf("functions with %s = %q, want them to contain %q", key, got, want)
		}
		sidecar := "  side: {depends_on: [site], " + key + `: "service:site"}`
		report = checkWithInclude(t, "  site: {labels: {<<: *fn, SlimFaas/SleepMode: pause}}\n"+sidecar)
		if got, want := fmt.Sprint(report.Findings), "side depends on it"; !strings.Contains(got, want) {
			t.Errorf("findings for the sidecar of a function that pauses = %q, want them to contain %q", got, want)
		}
		report = checkWithInclude(t, site+sidecar)
		if len(report.Findings) != 0 {
			t.Errorf("findings for a sidecar with %s = %v, want none", key, report.Findings)
		}
	}
}

func TestExternalNetworkFromIncludeIsShared(t *testing.T) {
	t.Parallel()
	report := checkWithInclude(t, "  site: {labels: *fn, networks: [proxy]}\n  side: {labels: *fn, networks: [other]}")
	const want = "side: port 80; depends on nothing|site: port 80; depends on nothing"
	if got := strings.Join(report.Functions, "|"); got != want {
		t.Errorf("functions = %q, want %q", got, want)
	}
}

func TestWarningAboutPortThatNothingLeadsTo(t *testing.T) {
	t.Parallel()
	for labels, want := range map[string]string{
		`SlimFaas/Listen: "1025:1025/tcp"`:                               "nothing leads to its port 80",
		`SlimFaas/Listen: "1025:1025/tcp, 80"`:                           "",
		`SlimFaas/Listen: "1025:1025/tcp", SlimFaas/Host: mail.internal`: "",
		`SlimFaas/Listen: "1025:80/tcp"`:                                 "",
		`SlimFaas/Listen: "1025/tcp"`:                                    "",
	} {
		findings := checkWithInclude(t, "  mail: {labels: {<<: *fn, "+labels+"}}").Findings
		if len(findings) != min(len(want), 1) || !strings.Contains(fmt.Sprint(findings), want) {
			t.Errorf("findings for {%s} = %v, want %q", labels, findings, want)
		}
	}
}

func TestWarningsAboutServicesThatComposeTreatsDifferently(t *testing.T) {
	t.Parallel()
	const waitsForDB = `site: {labels: *fn, depends_on: {db: {condition: service_healthy, required: false}}}`
	for services, want := range map[string]string{
		`db: {labels: *fn}, ` + waitsForDB: "calls wait while db is unhealthy",
		`db: {image: db}, ` + waitsForDB:   "",

		`db: {labels: *fn}, site: {labels: *fn, depends_on: {db: {condition: service_healthy}}}`:                  "",
		`db: {labels: *fn}, site: {labels: *fn, depends_on: {db: {condition: service_started, required: false}}}`: "",

		`a: {labels: {<<: *fn, app: shop}}, b: {extends: a}`:                        "are replicas of one function, shop",
		`a: {labels: {<<: *fn, app: shop}}, b: {extends: a, labels: {app: office}}`: "",
		`a: {labels: {<<: *fn, app: shop}}, b: {labels: {app: shop}}`:               "",
	} {
		findings := checkWithInclude(t, "  {"+services+"}").Findings
		if len(findings) != min(len(want), 1) || !strings.Contains(fmt.Sprint(findings), want) {
			t.Errorf("findings for {%s} = %v, want %q", services, findings, want)
		}
	}
}
