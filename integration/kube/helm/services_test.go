package helm

import (
	"strings"
	"testing"
)

func TestOnlyOptedInNamespacesLetTheScalerWriteSlices(t *testing.T) {
	got := renderObjects(t, parseValues(t, "{watchNamespaces: ['*'], routedServices: {namespaces: [shop]}}"))
	name := "slimfaas-services." + namespace
	expectFields(t, got, scalerKey, "{name: SCALER_SERVICE_PORTS, value: 21000-21999}")
	expectFields(t, got, "NetworkPolicy slimfaas-edge", "ports: [{port: 21000, endPort: 21999}]")
	expectFields(t, got, "ClusterRole slimfaas-scaler."+namespace,
		"{resources: [endpointslices], verbs: [get, list, watch]}")
	expectFields(t, got, "RoleBinding "+name+" in shop", "{kind: Role, name: "+name+"}",
		"{name: slimfaas-scaler, namespace: "+namespace+"}")
	for key, object := range got {
		mayWrite := strings.Contains(toJSON(t, object), `"resources":["endpointslices"],"verbs":["create"`)
		if mayWrite != (key == "Role "+name+" in shop" || key == "ClusterRole "+name) {
			t.Errorf("%s allows writing EndpointSlices: %v", key, mayWrite)
		}
		if strings.Contains(toJSON(t, object["roleRef"]), `"kind":"ClusterRole","name":"`+name) {
			t.Errorf("%s binds the ClusterRole", key)
		}
	}
	if strings.Contains(renderManifest(t, namespace, nil), "endpointslices") {
		t.Error("the default values grant access to EndpointSlices")
	}
}

func TestNamespacesCanOptInWithoutBeingListed(t *testing.T) {
	got := renderObjects(t, parseValues(t, "{watchNamespaces: ['*'], routedServices: {enabled: true}}"))
	expectFields(t, got, scalerKey, "{name: SCALER_SERVICE_PORTS, value: 21000-21999}")
	expectFields(t, got, "ClusterRole slimfaas-services."+namespace, "{resources: [endpoints], verbs: [get, delete]}")
}

func TestValuesForRemovingEdges(t *testing.T) {
	got := renderObjects(t, parseValues(t, "{uninstallHook: {openRestrictedServices: true}, "+
		"edge: {autoscaling: {enabled: true, behavior: {scaleDown: {stabilizationWindowSeconds: 3600}}}}}"))
	expectFields(t, got, hookKey, "args: [pre-uninstall, --timeout, 90s, --open-restricted-services]")
	expectFields(t, got, "HorizontalPodAutoscaler slimfaas-edge", "stabilizationWindowSeconds: 3600")
}

func TestListenPortsAreOpenedInTheNetworkPolicy(t *testing.T) {
	for values, want := range map[string][]string{
		"'20000-20999, 5432'": {"'20000-20999, 5432'", "ports: [{port: 20000, endPort: 20999}, {port: 5432}]"},
		"5432":                {"'5432'", "ports: [{port: 5432}]"},
	} {
		got := renderObjects(t, parseValues(t, "edge: {listenPorts: "+values+"}"))
		expectFields(t, got, edgeKey, "{name: EDGE_LISTEN_PORTS, value: "+want[0]+"}")
		expectFields(t, got, "NetworkPolicy slimfaas-edge", want[1])
	}
}
