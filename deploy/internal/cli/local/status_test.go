package local

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStatusHidesIdleCheckHeaders(t *testing.T) {
	t.Parallel()
	status := wire.LocalStatus{Workloads: []wire.LocalWorkload{{Name: "plain"}, {Annotations: map[string]string{
		function.AnnotationIdleCheck: `{"path": "/", "headers": {"X-Key": "s3cret"}}`, function.AnnotationPort: "8080",
	}}}}
	hideIdleChecks(status)
	text, err := json.Marshal(status)
	if err != nil || strings.Contains(string(text), "s3cret") || !strings.Contains(string(text), "8080") {
		t.Errorf("got %s, %v", text, err)
	}
}
