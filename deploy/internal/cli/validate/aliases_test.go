package validate

import (
	"fmt"
	"strings"
	"testing"
)

func TestNameThatResolvesToSlimFaasAndToAFunction(t *testing.T) {
	t.Parallel()
	const file = `services:
  slimfaas: {image: slimfaas/slimfaas, networks: {default: {aliases: [db]}, backend: }}
  app: {depends_on: [%[1]s]}
  empty:
  %[1]s: {labels: {SlimFaas/Function: "true", SlimFaas/Listen: 6379/tcp}, %[2]s}
`
	for _, c := range []struct {
		service, keys string
		isAmbiguous   bool
	}{
		{"db", "", true},
		{"db", "networks: [default, backend]", true},
		{"db-server", "container_name: db, hostname: db", true},
		{"db-server", "networks: {default: {aliases: [db]}}", true},
		{"db-server", "", false},
		{"db", "networks: [backend]", false},
	} {
		report, err := check(t, fmt.Appendf(nil, file, c.service, c.keys))
		if err != nil {
			t.Fatal(err)
		}
		want := "2: " + c.service + ": warning: the name db resolves both to this function and to slimfaas"
		isReported := len(report.Findings) == 1 && strings.HasPrefix(report.Findings[0].String(), want)
		if c.isAmbiguous && !isReported || !c.isAmbiguous && len(report.Findings) > 0 {
			t.Errorf("%s with {%s}: got %v", c.service, c.keys, report.Findings)
		}
	}
}
