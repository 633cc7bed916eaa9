package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestPortFindings(t *testing.T) {
	t.Parallel()
	compose := func(first, second string) string {
		return fmt.Sprintf("services:\n  a: {labels: {SlimFaas/Function: 'true', %s}}\n"+
			"  b: {labels: {SlimFaas/Function: 'true', %s}}\n", first, second)
	}
	service := func(target, spec string) string {
		return fmt.Sprintf("apiVersion: v1\nkind: Service\n"+
			"metadata: {name: s, annotations: {SlimFaas/TargetFunction: %q}}\nspec: {%s}\n", target, spec)
	}
	for _, c := range []struct{ file, want string }{
		{compose("SlimFaas/Listen: 6379/tcp", "SlimFaas/Listen: '8080'"), ""},
		{compose("SlimFaas/Listen: 53/udp", ""), `2: a: SlimFaas/Listen="53/udp": expected /tcp or /http; UDP`},
		{compose("SlimFaas/Listen: 6379/tcp", "SlimFaas/Listen: '6379'"), "3: b: warning: SlimFaas/Listen: a also claims"},
		{compose("SlimFaas/Listen: 80/tcp, SlimFaas/RequireKey: 'true'", ""), "would bypass SlimFaas/RequireKey"},
		{compose("SlimFaas/TcpAllowFrom: 10.0.0.1/8", ""), "such as 10.0.0.0/8"},
		{compose("SlimFaas/TargetFunction: b", ""), "belongs on the Kubernetes Service"},
		{service("db", "ports: [{name: tcp, port: 6379}]"), ""},
		{service("db", "ports: [{port: 6379}]"), "warning: Service s has the unnamed port 6379"},
		{service("db", "ports: [{port: 80, appProtocol: http}]"), ""},
		{service("db", "sessionAffinity: ClientIP"), "warning: Service s has sessionAffinity"},
		{service("db", "ports: [{name: a, port: 1, targetPort: 8}, {name: b, port: 2, targetPort: b}]"), "ingress-nginx"},
		{service("db", "ports: [{name: a, port: 1, targetPort: a}, {name: b, port: 2, targetPort: b}]"), ""},
		{service("other/db", ""), `1: s: SlimFaas/TargetFunction="other/db": expected`},
		{service("db", "clusterIP: None"), "headless"},
		{service("db", "type: ExternalName"), "ExternalName"},
		{service("db", "selector: {app: db}"), "remove spec.selector"},
		{service("db", "ports: [{port: 53, protocol: UDP}]"), "warning: the port 53 is not served"},
	} {
		report, err := check(t, []byte(c.file))
		if err != nil {
			t.Fatal(err)
		}
		got := report.Findings
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].String(), c.want)) {
			t.Errorf("%s\nfindings %q, want %q", c.file, got, c.want)
		}
	}
}
