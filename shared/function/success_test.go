package function_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestNotModifiedIsASuccessUnlessRetried(t *testing.T) {
	t.Parallel()
	var plain function.RetryConfiguration
	retried := function.RetryConfiguration{HttpStatusRetries: []int{304}}
	if !plain.Done(304) || plain.Done(303) || retried.Done(304) {
		t.Errorf("304: %t, 303: %t, retried 304: %t", plain.Done(304), plain.Done(303), retried.Done(304))
	}
}
