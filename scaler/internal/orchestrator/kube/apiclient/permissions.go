package apiclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

const (
	// ForbiddenGracePeriod is how long a previously readable namespace must stay forbidden before it is skipped.
	ForbiddenGracePeriod = 30 * time.Second
	// defaultPermissionPollInterval is the time between checks of whether a missing permission has been
	// granted.
	defaultPermissionPollInterval = 30 * time.Second
)

// ErrPermissionGranted ends a watch session so that the next one can use a newly granted permission.
var ErrPermissionGranted = errors.New("a missing permission was granted")

// Permissions lists the permissions that the scaler lacks. It is safe for concurrent use.
type Permissions struct {
	// PollInterval is the time between checks of a missing permission. Tests override it before use.
	PollInterval time.Duration
	log          *slog.Logger

	mu      sync.Mutex
	missing map[permissionKey]orchestrator.MissingPermission // what Missing returns
	logged  map[permissionKey]bool                           // see ReportMissing
}

type permissionKey struct{ resource, namespace string }

// NewPermissions returns an empty list.
func NewPermissions(log *slog.Logger) *Permissions {
	return &Permissions{
		PollInterval: defaultPermissionPollInterval,
		log:          log,
		missing:      map[permissionKey]orchestrator.MissingPermission{},
		logged:       map[permissionKey]bool{},
	}
}

// ReportMissing logs a missing permission with its impact and the RBAC rule that grants it. It logs
// once per resource and namespace. Missing lists the permission until it is cleared.
func (p *Permissions) ReportMissing(resource, group, namespace, verbs, impact string) {
	roleKind, scope := "Role", namespace
	if namespace == "" {
		roleKind = "ClusterRole"
		scope = "all namespaces"
	}
	key := permissionKey{resource, namespace}
	rule := fmt.Sprintf("{apiGroups: [%q], resources: [%q], verbs: [%s]}", group, resource, verbs)
	p.mu.Lock()
	p.missing[key] = orchestrator.MissingPermission{
		Resource:  resource,
		Namespace: namespace,
		Impact:    impact,
		Rule:      rule,
	}
	alreadyLogged := p.logged[key]
	p.logged[key] = true
	p.mu.Unlock()
	if alreadyLogged {
		return
	}
	p.log.Error("missing permission", "resource", resource, "namespace", scope, "costs", impact,
		"add to the "+roleKind+" of the scaler", "- "+rule)
}

// Clear records that a request for the resource was allowed.
func (p *Permissions) Clear(resource, namespace string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.missing, permissionKey{resource, namespace})
}

// Missing returns the missing permissions, sorted by resource and namespace.
func (p *Permissions) Missing() []orchestrator.MissingPermission {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.SortedFunc(maps.Values(p.missing), func(a, b orchestrator.MissingPermission) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Namespace, b.Namespace))
	})
}

// CheckListPermission lists a single object, which is the cheapest test of the list permission.
func (c ResourceClient) CheckListPermission(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ShortRequestTimeout)
	defer cancel()
	_, err := c.list(ctx, metav1.ListOptions{Limit: 1})
	return err
}

// CheckWatchPermission returns an error only if the resource may not be watched.
func (c ResourceClient) CheckWatchPermission(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ShortRequestTimeout)
	defer cancel()
	events, err := c.watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=slimfaas-permission-check"})
	switch {
	case err == nil:
		events.Stop()
	case IsForbidden(err):
		return err
	}
	return nil // the informer deals with any other failure
}
