package function_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestNotModifiedIsASuccessUnlessRetried(t *testing.T) {
	t.Parallel()
	var plain function.RetryConfiguration
	retried := function.RetryConfiguration{HttpStatusRetries: []int{304}}
	if !plain.IsSuccess(304) || plain.IsSuccess(303) || retried.IsSuccess(304) {
		t.Errorf("304: %t, 303: %t, retried 304: %t", plain.IsSuccess(304), plain.IsSuccess(303), retried.IsSuccess(304))
	}
}
