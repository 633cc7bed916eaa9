package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestComposeFileIsReadAsComposeReadsIt(t *testing.T) {
	t.Parallel()
	const file = `x-yes: &yes "true"
x-fn: &fn {SlimFaas/Function: *yes}
x-good: &good {<<: *fn, SlimFaas/Port: 80}
x-bad: &bad {<<: *fn, SlimFaas/Port: eighty}
x-list: &list [&item SlimFaas/Function=true, SlimFaas/Port="80"]
x-service: &service {restart: always, labels: *bad}
services:
  app: `
	for service, want := range map[string]string{
		`{labels: {<<: *good}}`:                     "",
		`{labels: {<<: *bad}}`:                      "app: SlimFaas/Port",
		`{labels: {SlimFaas/Port: 80, <<: *bad}}`:   "",
		`{labels: {<<: [*good, *bad]}}`:             "",
		`{labels: {<<: [*bad, *good]}}`:             "app: SlimFaas/Port",
		`{labels: {<<: *bad, SlimFaas/Port: null}}`: "",
		`{labels: *list}`:                           "",
		`{labels: [*item]}`:                         "",
		`*service`:                                  "app: SlimFaas/Port",
		`{<<: *service, labels: *good}`:             "",

		`{labels: [*item, "SlimFaas/Port=${PORT:-80}"]}`: "",
		`{labels: [*item, "SlimFaas/Port=$$80"]}`:        `"$80"`,
		`{labels: [*item, "SlimFaas/Port=${PORT}"]}`:     "warning: SlimFaas/Port is not checked",

		`{labels: *good, network_mode: host}`:          "warning: it uses the host's network",
		`{labels: *fn, network_mode: "service:vpn"}`:   "warning: it uses another container's network",
		`{labels: *list, network_mode: "service:vpn"}`: "",

		`{<<: *service, labels: [*item, SlimFaas/ExclusiveGroup=gpu]}`:            "warning: with restart: always",
		`{restart: unless-stopped, labels: [*item, SlimFaas/ExclusiveGroup=gpu]}`: "",
	} {
		report, err := CheckFile([]byte(file + service))
		if err != nil {
			t.Fatalf("%s: %v", service, err)
		}
		hasWantedFindings := len(report.Findings) == min(len(want), 1) && strings.Contains(fmt.Sprint(report.Findings), want)
		if report.FunctionCount != 1 || !hasWantedFindings {
			t.Errorf("%s: got %d functions and %v, want %q", service, report.FunctionCount, report.Findings, want)
		}
	}
}

func TestUnresolvableAnchorsAreErrors(t *testing.T) {
	t.Parallel()
	exponential := []byte("a0: &a0 x\n")
	for i := range 40 {
		exponential = fmt.Appendf(exponential, "a%[1]d: &a%[1]d [*a%[2]d, *a%[2]d]\n", i+1, i)
	}
	for _, text := range []string{"services: &s {app: *s}", "a: &a [x=y]\nb: {<<: *a}", string(exponential)} {
		if _, err := CheckFile([]byte(text)); err == nil {
			t.Errorf("accepted: %s", text)
		}
	}
}
