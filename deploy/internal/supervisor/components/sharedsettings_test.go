package components

import (
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

func planWith(environ string) launchPlan {
	return launchPlan{
		cluster:        manifest.Cluster{Nodes: 1, Edges: 1, Scalers: 1},
		environ:        manifest.NewVariables(strings.Fields(environ)),
		acceptsClients: true,
	}
}

func TestDescribeNetworkAccess(t *testing.T) {
	t.Parallel()
	for address, wantWarning := range map[string]bool{
		"": false, "127.0.0.2:0": false, "[::1]:0": false, "localhost:0": false,
		":0": true, "0.0.0.0:0": true, "[::]:0": true, "192.0.2.1:0": true, "laptop.example:0": true,
	} {
		if got := planWith("EDGE_PUBLIC_ADDRESS=" + address).describeNetworkAccess(); (len(got) > 0) != wantWarning {
			t.Errorf("describeNetworkAccess() with %q = %q, want a warning: %v", address, got, wantWarning)
		}
	}
}

func TestDescribeIgnoredSettings(t *testing.T) {
	t.Parallel()
	isSetting := func(_, name string) bool { return name != "QUEUE_URL" }
	namesPattern := regexp.MustCompile(`shell's (.+), because (it was|.slimfaas up.)`)
	for _, c := range []struct{ stack, client, want string }{
		{"EDGE_DRAIN=1s", "EDGE_DRAIN=1s", ""},
		{"EDGE_DRAIN=1s", "", ""},
		{"EDGE_DRAIN=1s", "EDGE_DRAIN=2s SCALER_X=1 LOG_LEVEL=debug", "EDGE_DRAIN, SCALER_X: it was"},
		{"", "LOG_LEVEL=verbose LOG_FORMAT=json", ""},
		{"", "EDGE_PUBLIC_ADDRESS=:0", "EDGE_PUBLIC_ADDRESS: it was"},
		{"EDGE_PUBLIC_ADDRESS=:0", "EDGE_PUBLIC_ADDRESS=127.0.0.1:0", "EDGE_PUBLIC_ADDRESS: it was"},
		{"EDGE_PUBLIC_ADDRESS=:0", "EDGE_PUBLIC_ADDRESS=:0", ""},
		{"", "EDGE_API_KEYS_FILE=/keys", "EDGE_API_KEYS_FILE: it was"},
		{"EDGE_API_KEYS_FILE=/shop/keys", "EDGE_API_KEYS_FILE=keys PWD=/shop", ""},
		{"EDGE_API_KEYS_FILE=/shop/keys", "EDGE_API_KEYS_FILE=keys PWD=/blog", "EDGE_API_KEYS_FILE: it was"},
		{"", "SLIMFAAS_LOCAL_TLS=true", "SLIMFAAS_LOCAL_TLS: it was"},
		{"", "EDGE_SHOW_OUTPUT=true EDGE_OWN_HOSTS=a EDGE_CORS_ALLOW_ORIGIN=b QUEUE_URL=c HOME=/d", ""},
		{"QUEUE_DATA_DIR=/data", "QUEUE_DATA_DIR=/data", "QUEUE_DATA_DIR: `slimfaas up`"},
	} {
		var got string
		for _, warning := range planWith(c.stack).describeIgnoredSettings(strings.Fields(c.client), isSetting) {
			got += strings.Join(namesPattern.FindStringSubmatch(warning)[1:], ": ")
		}
		if got != c.want {
			t.Errorf("a stack with %q tells a client with %q that it ignores %q, want %q", c.stack, c.client, got, c.want)
		}
	}
}

func TestComponentsGetOnlyValidLogSettings(t *testing.T) {
	t.Parallel()
	for variable, want := range map[string]string{
		"LOG_LEVEL=debug": "debug", "LOG_LEVEL=WARNING": "WARNING", "LOG_LEVEL=verbose": "", "LOG_LEVEL=3": "",
		"LOG_FORMAT=json": "json", "LOG_FORMAT=JSON": "text", "LOG_FORMAT=pretty": "text",
	} {
		name, _, _ := strings.Cut(variable, "=")
		if got := planWith(variable).settingOf("queue", name); got != want {
			t.Errorf("with %s, the queue gets %q, want %q", variable, got, want)
		}
	}
}

func TestEdgeGetsDotnetNamesOfSettings(t *testing.T) {
	t.Parallel()
	for name, wantUnderUp := range map[string]bool{
		"SlimFaas__CorsAllowOrigin": true, "SLIMFAAS__TRUSTEDPROXIES__0": true, "Data:DefaultVisibility": true,
		"Kestrel__Limits__MaxRequestBodySize": false, "Logging__LogLevel__Default": false,
	} {
		plan := planWith(name + "=x DATA=y Database__Password=z")
		for _, plan.acceptsClients = range []bool{false, true} {
			if got, want := plan.settingOf("edge", name) == "x", wantUnderUp || !plan.acceptsClients; got != want {
				t.Errorf("the edge gets %s, under `slimfaas up` %t: %t, want %t", name, plan.acceptsClients, got, want)
			}
			if got := plan.settingOf("edge", "DATA") + plan.settingOf("edge", "Database__Password"); got != "" {
				t.Errorf("the edge gets %q of an application's variables, want none", got)
			}
		}
	}
}
