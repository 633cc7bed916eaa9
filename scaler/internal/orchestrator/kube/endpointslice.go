package kube

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

const (
	// sliceManager is the managed-by label of the scaler's EndpointSlices, and installationLabel holds the
	// namespace of the installation that they belong to.
	sliceManager      = "scaler.slimfaas.io"
	installationLabel = "slimfaas.io/installation"
	// mirroringManager is the managed-by label of the slices that Kubernetes copies from an Endpoints object.
	mirroringManager = "endpointslicemirroring-controller.k8s.io"
	componentLabel   = "app.kubernetes.io/component"
	// maxSliceEndpoints is the API server's limit.
	maxSliceEndpoints = 1000
)

// edgePod holds the fields of an edge's pod that slices need.
type edgePod struct {
	name, nodeName string
	uid            types.UID
	addresses      []corev1.PodIP
	adminPort      int
	isReady        bool // false while it is stopping
	isStopping     bool
	listedPorts    map[int]bool // the ports whose slices list it, or once did
}

// putOwnPod stores one of SlimFaas's own pods if it is an edge. An edge is unready as soon as its deletion is
// requested, which leaves EDGE_DRAIN_DELAY to update the slices while it still accepts connections.
func (r *serviceRouting) putOwnPod(pod *corev1.Pod) {
	listedPorts := map[int]bool{}
	if previous, ok := r.edges[pod.Name]; ok && previous.uid == pod.UID {
		listedPorts = previous.listedPorts
	}
	delete(r.edges, pod.Name)
	if pod.Labels[componentLabel] != "edge" || !componentFromPod(pod).Alive {
		return
	}
	isStopping := pod.DeletionTimestamp != nil
	r.edges[pod.Name] = edgePod{
		name:        pod.Name,
		nodeName:    pod.Spec.NodeName,
		uid:         pod.UID,
		addresses:   pod.Status.PodIPs,
		adminPort:   adminPortOf(pod),
		isStopping:  isStopping,
		listedPorts: listedPorts,
		isReady: !isStopping && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
		}),
	}
}

// address returns the edge's address of a family, or "".
func (e *edgePod) address(family discoveryv1.AddressType) string {
	for _, podIP := range e.addresses {
		ip, err := netip.ParseAddr(podIP.IP)
		if err == nil && ip.Is4() == (family == discoveryv1.AddressTypeIPv4) {
			return podIP.IP
		}
	}
	return ""
}

// sliceName returns the name of the slice for one port and address family of a Service. Each port has its own
// slice, because an edge may listen on one port and not on another. The name is fixed, so that two scalers cannot
// both create it, and unambiguous, because names of Services and ports have no dots.
func sliceName(service objectName, portName string, family discoveryv1.AddressType) objectName {
	parts := []string{service.name, portName, strings.ToLower(string(family)), "slimfaas"}
	parts = slices.DeleteFunc(parts, func(part string) bool { return part == "" })
	return objectName{service.namespace, strings.Join(parts, ".")}
}

// edgePortOf returns the port of one of the scaler's slices, or 0. slice may be nil.
func edgePortOf(slice *discoveryv1.EndpointSlice) int {
	if slice == nil || len(slice.Ports) != 1 || slice.Ports[0].Port == nil {
		return 0
	}
	return int(*slice.Ports[0].Port)
}

// portClaims returns the TCP ports of all routed Services, in a stable order. A Service keeps its edge ports while
// its function is missing or invalid.
func (r *serviceRouting) portClaims() (claims []portClaim) {
	for _, s := range r.services {
		for i := range s.ports {
			if r.refusalOf(s) != "" || !isTCPPort(&s.ports[i]) {
				continue
			}
			claim := portClaim{portKey: portKey{s.objectName, s.ports[i].Name}}
			if port, slice := r.storedPort(s, claim.portName); slice != nil {
				claim.storedPort = port
				claim.storedAt = slice.CreationTimestamp.Time
			}
			claims = append(claims, claim)
		}
	}
	slices.SortFunc(claims, func(a, b portClaim) int {
		return cmp.Or(cmp.Compare(a.service.namespace, b.service.namespace), cmp.Compare(a.service.name, b.service.name),
			cmp.Compare(a.portName, b.portName))
	})
	return claims
}

// newSlice returns a slice without endpoints. The Service owns it, so that Kubernetes deletes both together.
func (r *serviceRouting) newSlice(
	s *routedService, servicePort *corev1.ServicePort, family discoveryv1.AddressType, number int,
) *discoveryv1.EndpointSlice {
	port := discoveryv1.EndpointPort{
		Name:        &servicePort.Name,
		Port:        new(int32(number)),
		Protocol:    new(cmp.Or(servicePort.Protocol, corev1.ProtocolTCP)),
		AppProtocol: servicePort.AppProtocol,
	}
	return &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: s.namespace,
			Name:      sliceName(s.objectName, servicePort.Name, family).name,
			Labels: map[string]string{
				discoveryv1.LabelServiceName: s.name, discoveryv1.LabelManagedBy: sliceManager,
				installationLabel: r.ownNamespace,
			},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: s.name, UID: s.uid}},
		},
		AddressType: family,
		Ports:       []discoveryv1.EndpointPort{port},
	}
}

// isUpToDate reports whether current needs no write. Labels and annotations that others added do not matter.
func isUpToDate(current, desired *discoveryv1.EndpointSlice) bool {
	hash := desired.Labels[functionLabel]
	return current != nil && (hash == "" || current.Labels[functionLabel] == hash) &&
		current.Labels[discoveryv1.LabelServiceName] == desired.Labels[discoveryv1.LabelServiceName] &&
		equality.Semantic.DeepEqual(current.OwnerReferences, desired.OwnerReferences) &&
		equality.Semantic.DeepEqual(current.Ports, desired.Ports) &&
		equality.Semantic.DeepEqual(current.Endpoints, desired.Endpoints)
}

// trimSlice is the informer transform for EndpointSlices. Of those that no scaler wrote, it keeps only two labels.
func trimSlice(object any) (any, error) {
	if s, ok := object.(*discoveryv1.EndpointSlice); ok && s.Labels[installationLabel] == "" {
		s.Labels = map[string]string{
			discoveryv1.LabelServiceName: s.Labels[discoveryv1.LabelServiceName],
			discoveryv1.LabelManagedBy:   s.Labels[discoveryv1.LabelManagedBy],
		}
		s.Annotations = nil
		s.OwnerReferences = nil
		s.Endpoints = nil
		s.Ports = nil
	}
	return apiclient.TrimMeta(object)
}
