package lease

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

func TestMissingPermissionIsListedUntilARequestSucceeds(t *testing.T) {
	t.Parallel()
	client := &leaseClient{
		namespace:   "shop",
		permissions: apiclient.NewPermissions(slog.New(slog.DiscardHandler)),
	}
	denied := apierrors.NewForbidden(schema.GroupResource{Resource: "leases"}, leaseName, errors.New("RBAC"))
	for i, step := range []struct {
		err       error
		wantCount int
	}{{denied, 1}, {denied, 1}, {errors.New("timeout"), 1}, {nil, 0}, {denied, 1}} {
		_ = client.logIfForbidden(step.err)
		missing := client.permissions.Missing()
		if len(missing) != step.wantCount ||
			len(missing) > 0 && (missing[0].Namespace != "shop" || !strings.Contains(missing[0].Rule, `["leases"]`)) {
			t.Errorf("step %d: got %+v, want %d for leases", i, missing, step.wantCount)
		}
	}
}
