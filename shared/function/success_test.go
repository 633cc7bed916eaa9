package function_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestNotModifiedIsASuccessUnlessRetried(t *testing.T) {
	t.Parallel()
	var withoutRetries function.RetryConfiguration
	retrying304 := function.RetryConfiguration{HttpStatusRetries: []int{304}}
	if !withoutRetries.IsSuccess(304) || withoutRetries.IsSuccess(303) || retrying304.IsSuccess(304) {
		t.Errorf("304: %t, 303: %t, retried 304: %t", withoutRetries.IsSuccess(304), withoutRetries.IsSuccess(303),
			retrying304.IsSuccess(304))
	}
}
