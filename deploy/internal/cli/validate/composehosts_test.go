package validate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestComposeWarnsAboutContestedHosts(t *testing.T) {
	t.Parallel()
	service := func(host, labels, keys string) string {
		return fmt.Sprintf("{labels: {SlimFaas/Function: 'true', SlimFaas/Host: %q, %s}, %s}", host, labels, keys)
	}
	const host = "shop.example.com"
	plain := service(host, "", "")
	for name, c := range map[string]struct {
		web, worker string
		wantWarning bool
	}{
		"same host":          {plain, service("other.example.com, SHOP.example.com", "", ""), true},
		"extends":            {plain, "{extends: {service: web}}", true},
		"emptied label":      {plain, "{extends: {service: web}, labels: {SlimFaas/Host: ''}}", false},
		"other path":         {plain, service(host+"/api", "", ""), false},
		"same path":          {service(host+"/api/", "", ""), service(host+"/api", "", ""), true},
		"one app":            {service(host, "app: shop", ""), service(host, "app: Shop", ""), false},
		"other installation": {plain, service(host, "SlimFaas/Namespace: staging", ""), false},
		"disjoint profiles":  {service(host, "", "profiles: [a]"), service(host, "", "profiles: [b]"), false},
		"shared profile":     {service(host, "", "profiles: [a, b]"), service(host, "", "profiles: [b]"), true},
		"one has no profile": {plain, service(host, "", "profiles: [b]"), true},
	} {
		report, err := check(t, []byte("services:\n  web: "+c.web+"\n  worker: "+c.worker+"\n"))
		if err != nil {
			t.Fatal(err)
		}
		hasWarning := slices.ContainsFunc(report.Findings, func(f Finding) bool {
			return strings.Contains(f.String(), "worker: warning: SlimFaas/Host: web also claims "+host)
		})
		if hasWarning != c.wantWarning {
			t.Errorf("%s: findings = %q, want a warning about the host: %t", name, report.Findings, c.wantWarning)
		}
		if report.HasErrors() {
			t.Errorf("%s: findings = %q, want no error", name, report.Findings)
		}
	}
}
