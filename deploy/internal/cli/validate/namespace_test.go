package validate

import (
	"strings"
	"testing"
)

func TestNamespacesAndHostPlaceholders(t *testing.T) {
	const namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: pr-1, annotations: {%}}"
	const deployment = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web, annotations: {SlimFaas/Function: 'true', %}}"
	const compose = "services: {web: {image: web, labels: {SlimFaas/Function: 'true', %}}}"
	const template = "SlimFaas/Host: '{name}-{namespace}.preview.example.com'"
	for _, test := range []struct{ file, annotations, want string }{
		{namespace, "SlimFaas/Preview: 'true', SlimFaas/IdleTimeout: 5m, " + template, ""},
		{namespace, "SlimFaas/IdleTimeout: soon", `Namespace pr-1: SlimFaas/IdleTimeout="soon": expected`},
		{namespace, "SlimFaas/Function: 'true'", "warning: SlimFaas/Function is ignored on a Namespace"},
		{deployment, template, ""},
		{deployment, "SlimFaas/Host: '{nme}.example.com'", `"{nme}.example.com" is ignored`},
		{compose, template, "is ignored"},
	} {
		content := strings.Replace(test.file, "%", test.annotations, 1)
		report, err := CheckFile(t.Context(), []byte(content), Source{})
		if err != nil {
			t.Fatal(err)
		}
		var got string
		for _, finding := range report.Findings {
			got += finding.String() + "\n"
		}
		if !strings.Contains(got, test.want) || (test.want == "") != (got == "") {
			t.Errorf("%s: findings = %q, want %q", content, got, test.want)
		}
	}
}
