package dockeragent

import (
	"maps"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestServicesWithOneNameAndOtherAccessRulesArePrivate(t *testing.T) {
	t.Parallel()
	type labels = map[string]string
	const (
		visibility = function.AnnotationDefaultVisibility
		paths      = function.AnnotationPathsStartWithVisibility
		key        = function.AnnotationRequireKey
	)
	for name, c := range map[string]struct {
		older, newer labels
		want         function.Visibility
	}{
		"no rules":         {nil, nil, function.Public},
		"the same rules":   {labels{paths: "Private:/a", key: "ci"}, labels{paths: "Private:/a", key: "ci"}, function.Public},
		"a new rule":       {nil, labels{paths: "Private:/a", key: "true"}, function.Public},
		"the same service": {labels{visibility: "Private", compose.LabelService: "web"}, nil, function.Public},
		"a private one":    {labels{visibility: "Private"}, nil, function.Private},
		"a private path":   {labels{paths: "Private:/a"}, labels{paths: "Private:/b"}, function.Private},
		"another key":      {labels{key: "ci"}, labels{key: "true"}, function.Private},
		"allowed networks": {labels{function.AnnotationTCPAllowFrom: "10.0.0.0/8"}, nil, function.Private},
		"a further path":   {labels{paths: "Private:/a"}, labels{paths: "Private:/b,Private:/a"}, function.Public},
		"an exception":     {labels{paths: "Private:/a"}, labels{paths: "Public:/a/b,Private:/a"}, function.Private},
		"fewer keys":       {labels{key: "ci,old"}, labels{key: "ci"}, function.Public},
		"a named key":      {labels{key: "true"}, labels{key: "ci"}, function.Public},
		"more keys":        {labels{key: "ci"}, labels{key: "ci,new"}, function.Private},
	} {
		older, newer := containerOnNetwork("shop", "admin", "proxy"), containerOnNetwork("shop", "web", "proxy")
		older.Created, newer.Created = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"
		older.Config.Labels[label.App], newer.Config.Labels[label.App] = "app", "app"
		maps.Copy(older.Config.Labels, c.older)
		maps.Copy(newer.Config.Labels, c.newer)
		newer.Config.Labels[function.AnnotationSubscribeStream] = "orders"
		d := newInertDriver(t)
		observe(d, older, newer)
		wantVisibility := func(when string, want function.Visibility) {
			spec, _ := function.Parse("app", d.publishedState.Workload("app").Annotations)
			if got := spec.PathVisibility("/"); got != want {
				t.Errorf("%s: visibility %s = %v, want %v", name, when, got, want)
			}
			if got := spec.IsExplicitlyPrivate("/hook"); got != (want == function.Private) {
				t.Errorf("%s: closed to external publishers %s = %t, want %t", name, when, got, !got)
			}
			if got := spec.SubscribeStreams[0].Visibility; got != function.Public {
				t.Errorf("%s: visibility of its stream %s = %v, want Public", name, when, got)
			}
		}
		wantVisibility("with both", c.want)
		observeRemoval(d, older)
		wantVisibility("after the removal", function.Public)
	}
}

func TestUntrustedServiceGainsNoTrustByItsName(t *testing.T) {
	t.Parallel()
	older, newer := containerOnNetwork("shop", "plugin", "proxy"), containerOnNetwork("shop", "web", "proxy")
	older.Created, newer.Created = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"
	older.Config.Labels[label.App], newer.Config.Labels[label.App] = "app", "app"
	older.Config.Labels[function.AnnotationDefaultTrust] = "Untrusted"
	d := newInertDriver(t)
	observe(d, older, newer)
	if got := d.publishedState.Workload("app").Annotations[function.AnnotationDefaultTrust]; got != "Untrusted" {
		t.Errorf("DefaultTrust = %q, want Untrusted", got)
	}
	if got := strings.Join(d.publishedState.Workload("app").DriverWarnings, "; "); !strings.Contains(got, "service plugin") {
		t.Errorf("Warnings = %q, want one that names the service plugin", got)
	}
	observeRemoval(d, older)
	if got := d.publishedState.Workload("app").Annotations[function.AnnotationDefaultTrust]; got != "" {
		t.Errorf("DefaultTrust after the removal = %q, want none", got)
	}
}
