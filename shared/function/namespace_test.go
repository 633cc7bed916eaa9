package function_test

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

// annotationsOf reads "Key=value|Key=value", with keys that lack the prefix.
func annotationsOf(text string) map[string]string {
	annotations := map[string]string{}
	for pair := range strings.SplitSeq(text, "|") {
		if key, value, ok := strings.Cut(pair, "="); ok {
			annotations["SlimFaas/"+key] = value
		}
	}
	return annotations
}

func TestNamespaceDefaults(t *testing.T) {
	const long = "TimeoutSecondBeforeSetReplicasMin"
	for name, test := range map[string]struct{ namespace, own, want string }{
		"all apply": {
			`IdleTimeout=5m|ReplicasMin=1|WakeGroup=g|WaitingPage=true|NoWakeUserAgents=bot|Schedule={}`, "",
			`IdleTimeout=5m|ReplicasMin=1|WakeGroup=g|WaitingPage=true|NoWakeUserAgents=bot|Schedule={}`,
		},
		"own value wins":           {"ReplicasMin=1", "ReplicasMin=0", "ReplicasMin=0"},
		"blank value is absent":    {"ReplicasMin=1", "ReplicasMin= ", "ReplicasMin=1"},
		"own short name wins":      {long + "=5", "IdleTimeout=9", "IdleTimeout=9"},
		"own long name wins":       {"IdleTimeout=5", long + "=9", long + "=9"},
		"both names":               {long + "=5|IdleTimeout=6", "", long + "=5"},
		"both minimums":            {"MinIdleReplicas=1|ReplicasAtStart=2", "", "MinIdleReplicas=1|ReplicasAtStart=2"},
		"own old names win":        {"MinIdleReplicas=1|MinActiveReplicas=2", "ReplicasMin=0|ReplicasAtStart=1", "ReplicasMin=0|ReplicasAtStart=1"},
		"own new name wins":        {"ReplicasMin=1", "MinIdleReplicas=0", "MinIdleReplicas=0"},
		"both names of a minimum":  {"ReplicasAtStart=3|MinActiveReplicas=2", "", "MinActiveReplicas=2"},
		"invalid default":          {"IdleTimeout=soon|ReplicasMin=-1|WaitingPage=true", "", "WaitingPage=true"},
		"exclusive group":          {"WakeGroup=g|ReplicasMin=1|IdleTimeout=5", "ExclusiveGroup=gpu", "ExclusiveGroup=gpu|IdleTimeout=5"},
		"beside an own problem":    {"ReplicasMin=1", "Port=x", "Port=x|ReplicasMin=1"},
		"no function or access":    {"Function=true|DefaultVisibility=Public|RequireKey=false|Listen=9000", "", ""},
		"above the scale's limits": {"ReplicasMin=3", `Scale={"ReplicaMax":2,"Target":{"Concurrency":1}}`, `Scale={"ReplicaMax":2,"Target":{"Concurrency":1}}`},
	} {
		n := function.ParseNamespace(annotationsOf(test.namespace))
		own := annotationsOf(test.own)
		if got, _ := n.WithDefaults(own); !maps.Equal(got, annotationsOf(test.want)) {
			t.Errorf("%s: annotations = %v, want %s", name, got, test.want)
		}
		if !maps.Equal(own, annotationsOf(test.own)) {
			t.Errorf("%s: the argument was changed to %v", name, own)
		}
	}
}

func TestNamespaceOrigins(t *testing.T) {
	n := function.ParseNamespace(annotationsOf("IdleTimeout=5m|WakeGroup=g|WaitingPage=true"))
	_, got := n.WithDefaults(annotationsOf("ExclusiveGroup=gpu|WaitingPage=false"))
	if len(got) != 3 || !strings.Contains(got[1].Skipped, "exclusive group") {
		t.Fatalf("origins = %+v, want three, of which the second is skipped for the exclusive group", got)
	}
	want := []function.Origin{
		{Annotation: "SlimFaas/IdleTimeout", Value: "5m", From: "Namespace"},
		{Annotation: "SlimFaas/WakeGroup", Value: "g", From: "Namespace", Skipped: got[1].Skipped},
		{Annotation: "SlimFaas/WaitingPage", Value: "false", From: "Workload"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("origins = %+v, want %+v", got, want)
	}
}

func TestNamespaceMistakes(t *testing.T) {
	for annotations, want := range map[string]string{
		"IdleTimeout=soon":          `SlimFaas/IdleTimeout="soon": expected`,
		"Schedule={":                `SlimFaas/Schedule=`,
		"Preview=maybe":             `SlimFaas/Preview="maybe": expected true or false`,
		"SleepAll=maybe":            `SlimFaas/SleepAll="maybe": expected true or false`,
		"sleep-all=true":            "did you mean SlimFaas/SleepAll?",
		"preview=true":              "did you mean SlimFaas/Preview?",
		"RequireKey=true":           "SlimFaas/RequireKey is ignored on a Namespace; set it on each workload",
		"Host={nme}.example.com":    "may contain {name}",
		"Host={name}.example.com/a": "without a scheme, port or path",
	} {
		n := function.ParseNamespace(annotationsOf(annotations))
		if got := n.Mistakes(); len(got) != 1 || !strings.Contains(got[0], want) || n.IsPreview {
			t.Errorf("%s: mistakes = %q, preview = %v, want one with %q, and no preview", annotations, got, n.IsPreview, want)
		}
	}
}

func TestHostTemplates(t *testing.T) {
	const template = "Host={name}-{namespace}.preview.test"
	for name, test := range map[string]struct {
		namespace, declared, workload string
		want                          []string
	}{
		"own placeholders":      {"", "{name}.{namespace}.test/api", "web", []string{"web.pr-1.test/api"}},
		"replaced":              {template, "shop.test, *.shop.test", "web", []string{"web-pr-1.preview.test"}},
		"replaced own template": {template, "{name}.shop.test", "web", []string{"web-pr-1.preview.test"}},
		"paths stay":            {"Host={namespace}.test", "shop.test/api,shop.test/v1/a", "api", []string{"pr-1.test/api", "pr-1.test/v1/a"}},
		"several templates":     {"Host={namespace}.a.test,{namespace}.b.test", "shop.test", "web", []string{"pr-1.a.test", "pr-1.b.test"}},
		"declared labels": {
			"Host={host}-{namespace}.a.test,{host}.b.test", "Shop.x.test/api,admin.test", "web",
			[]string{"admin-pr-1.a.test", "admin.b.test", "shop-pr-1.a.test/api", "shop.b.test/api"},
		},
		"label of a wildcard": {"Host={host}-{namespace}.test", "shop.test,*.shop.test", "web", []string{"shop-pr-1.test"}},
		"backend":             {template, "", "api", nil},
		"invalid declaration": {template, "localhost,no host!", "api", nil},
		"invalid template":    {"Host={nme}.test", "shop.test", "web", nil},
		"long label":          {template, "shop.test", strings.Repeat("a", 60), nil},
	} {
		n := function.ParseNamespace(annotationsOf(test.namespace))
		spec, problems := function.Parse("f", n.WithHosts(test.workload, "pr-1", annotationsOf("Host="+test.declared)))
		var got []string
		for _, entry := range spec.HostEntries() {
			got = append(got, entry.String())
		}
		if !slices.Equal(got, test.want) || len(problems) > 0 {
			t.Errorf("%s: hosts = %q with the problems %v, want %q and none", name, got, problems, test.want)
		}
		if want := test.declared != ""; spec.HasOwnHost != want { // or external callers could use /function/NAME/
			t.Errorf("%s: HasOwnHost = %v, want %v", name, spec.HasOwnHost, want)
		}
	}
}

func TestWakeOnDeployIsADefault(t *testing.T) {
	n := function.ParseNamespace(annotationsOf("WakeOnDeploy=true"))
	for own, want := range map[string]bool{"Function=true": true, "WakeOnDeploy=false": false} {
		merged, _ := n.WithDefaults(annotationsOf(own))
		if spec, _ := function.Parse("f", merged); spec.WakeOnDeploy != want {
			t.Errorf("%s: WakeOnDeploy = %v, want %v", own, spec.WakeOnDeploy, want)
		}
	}
}
