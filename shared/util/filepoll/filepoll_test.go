package filepoll_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/filepoll"
)

func TestWatchReportsRepeatedErrorOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		results := []error{nil, errors.New("a"), errors.New("a"), errors.New("b"), nil, errors.New("b"), errors.New("b")}
		calls := 0
		var reportedErrors []string
		ctx, cancel := context.WithCancel(t.Context())
		startedAt := time.Now()
		filepoll.Watch(ctx, func() error {
			calls++
			if calls == len(results) {
				cancel()
			}
			return results[calls-1]
		}, func(err error) { reportedErrors = append(reportedErrors, err.Error()) })
		if want := []string{"a", "b", "b"}; !slices.Equal(reportedErrors, want) || calls != len(results) ||
			time.Since(startedAt) != time.Duration(len(results))*filepoll.Interval {
			t.Errorf("reported %q after %d calls in %v", reportedErrors, calls, time.Since(startedAt))
		}
	})
}
