package workload

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func annotatedNamespace(name, uid string, annotations map[string]string) *orchestrator.Namespace {
	return &orchestrator.Namespace{Name: name, UID: uid, Settings: function.ParseNamespace(annotations)}
}

func setWithNamespaces(namespaces ...*orchestrator.Namespace) *Set {
	s := New(time.Now, slog.New(slog.DiscardHandler))
	s.Namespace = "own"
	byName := map[string]*orchestrator.Namespace{}
	for _, n := range namespaces {
		byName[n.Name] = n
	}
	s.ResetNamespaces(byName, true)
	s.SetReservedHosts(nil)
	return s
}

func webIn(namespace string, createdAt int64) orchestrator.Workload {
	return orchestrator.Workload{
		Key:         namespace + "/Deployment/web",
		Name:        "web." + namespace,
		ObjectName:  "web",
		Namespace:   namespace,
		CreatedAt:   time.Unix(createdAt, 0),
		Annotations: map[string]string{function.AnnotationHost: "shop.test", function.AnnotationListen: "9000"},
	}
}

var previewAnnotation = map[string]string{function.AnnotationPreview: "true"}

func TestChangedNamespaceAppliesToItsFunctions(t *testing.T) {
	s := setWithNamespaces(annotatedNamespace("pr-1", "1", nil))
	s.WorkloadChanged(webIn("pr-1", 1))
	s.NamespaceChanged(annotatedNamespace("pr-1", "1", map[string]string{
		function.AnnotationIdleTimeout: "8",
		function.AnnotationReplicasMin: "many",
		function.AnnotationHost:        "{name}-{namespace}.test",
	}))
	f := s.Snapshot().Functions["web.pr-1"]
	if f.Spec.TimeoutSecondBeforeSetReplicasMin != 8 || !slices.Equal(f.Spec.Hosts, []string{"web-pr-1.test"}) {
		t.Errorf("idle timeout = %d and hosts = %q, want 8 and web-pr-1.test",
			f.Spec.TimeoutSecondBeforeSetReplicasMin, f.Spec.Hosts)
	}
	onFunction, onNamespace := slices.Concat(f.ConfigErrors, f.Warnings), s.NamespaceWarnings()["pr-1"]
	if len(onFunction) > 0 || len(onNamespace) != 1 {
		t.Errorf("the function has %q and the Namespace %q, want the mistake only on the Namespace", onFunction, onNamespace)
	}
}

func TestPreviewLosesEveryContestedHostAndPort(t *testing.T) {
	s := setWithNamespaces(annotatedNamespace("pr-1", "1", previewAnnotation), annotatedNamespace("prod", "2", nil))
	s.WorkloadChanged(webIn("pr-1", 1))
	if f := s.Snapshot().Functions["web.pr-1"]; len(f.Spec.Hosts) != 1 || len(f.Ports) != 1 {
		t.Fatalf("alone, the preview has the hosts %q and the ports %v, want one each", f.Spec.Hosts, f.Ports)
	}
	s.WorkloadChanged(webIn("prod", 2))
	functions := s.Snapshot().Functions
	if f := functions["web.prod"]; len(f.Spec.Hosts) != 1 || len(f.Ports) != 1 {
		t.Errorf("production has the hosts %q and the ports %v, want one each", f.Spec.Hosts, f.Ports)
	}
	f := functions["web.pr-1"]
	if len(f.Spec.Hosts)+len(f.Ports) > 0 || !strings.Contains(f.Warnings[0], "web.prod, which is no preview") {
		t.Errorf("the preview has %q, %v and the warnings %q, want only warnings", f.Spec.Hosts, f.Ports, f.Warnings)
	}
}

func TestPreviewGetsNoHostThatIsReservedElsewhere(t *testing.T) {
	reserved := map[string]string{"shop.a.test": "web.prod", "*.b.test": "web.prod", "own.c.test": "old.pr-1"}
	for _, c := range []struct {
		namespace, host string
		wantServed      bool
	}{
		{"pr-1", "shop.a.test", false},
		{"pr-1", "shop.a.test/api", false},
		{"pr-1", "*.a.test", false},
		{"pr-1", "*.b.test", false},
		{"pr-1", "pr-1.b.test", true},
		{"pr-1", "own.c.test", true},
		{"pr-1", "*.d.test", true},
		{"staging", "shop.a.test", true},
	} {
		s := setWithNamespaces(annotatedNamespace("pr-1", "1", previewAnnotation), annotatedNamespace("staging", "2", nil))
		w := webIn(c.namespace, 1)
		w.Annotations[function.AnnotationHost] = c.host
		s.WorkloadChanged(w)
		s.SetReservedHosts(reserved)
		got := s.Snapshot().HostReports()[w.Key]
		if (got.Served == c.host) != c.wantServed || strings.Contains(got.Lost, "reserved for web.prod") == c.wantServed {
			t.Errorf("%s in %s: got %+v, want it served: %t", c.host, c.namespace, got, c.wantServed)
		}
		s.SetReservedHosts(nil)
		if got := s.Snapshot().HostReports()[w.Key]; got != (orchestrator.HostReport{Served: c.host}) {
			t.Errorf("%s in %s after the release: got %+v, want it served", c.host, c.namespace, got)
		}
	}
}

func TestPreviewOnlyKeepsItsHostsUntilReservationsAreRead(t *testing.T) {
	s := setWithNamespaces(annotatedNamespace("pr-1", "1", previewAnnotation))
	s.reservedHosts = nil
	w := webIn("pr-1", 1)
	w.Annotations[function.AnnotationHost] = "old.test,new.test"
	s.WorkloadChanged(w)
	s.InheritHosts(map[string]string{"old.test": w.Name})
	if got := s.Snapshot().HostReports()[w.Key].Served; got != "old.test" {
		t.Errorf("served hosts = %q, want old.test", got)
	}
}

func TestFunctionsAreWithheldUntilTheOldPreviewIsErased(t *testing.T) {
	s := setWithNamespaces(annotatedNamespace("pr-1", "new", previewAnnotation), annotatedNamespace("prod", "2", nil))
	for _, namespace := range []string{"pr-1", "prod", "unlisted", "own"} {
		s.WorkloadChanged(webIn(namespace, 1))
	}
	if !s.AwaitsRecordedPreviews() {
		t.Error("AwaitsRecordedPreviews() = false before the overrides are read, want true")
	}
	expect := func(when string, want ...string) {
		t.Helper()
		if got := slices.Sorted(maps.Keys(s.Snapshot().Functions)); !slices.Equal(got, want) {
			t.Errorf("%s: functions = %q, want %q", when, got, want)
		}
	}
	s.SetPauses(time.Unix(1, 0), []*wire.Override{{Function: "preview/pr-1/new"}, {Function: "preview/pr-1/old"}})
	expect("during the erasure", "web.own", "web.prod")
	s.SetPauses(time.Unix(2, 0), []*wire.Override{{Function: "preview/pr-1/new"}})
	expect("after it", "web.own", "web.pr-1", "web.prod")
	s.ResetNamespaces(map[string]*orchestrator.Namespace{}, false)
	expect("without the permission", "web.own", "web.pr-1", "web.prod", "web.unlisted")
}
