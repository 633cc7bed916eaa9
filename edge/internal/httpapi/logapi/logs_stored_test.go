package logapi

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStoredRunOutputIsNeverPassedOffAsFiltered(t *testing.T) {
	t.Parallel()
	run := &wire.JobRun{BegunUnixMs: 2000, EndedUnixMs: 4000, Output: []byte("a\nb\n")}
	before, during, after := time.Unix(1, 0), time.Unix(3, 0), time.Unix(5, 0)
	for _, c := range []struct {
		options         logquery.Options
		readErr         error
		want            string
		wantUnsupported bool
	}{
		{logquery.Options{TailLines: 1}, queueclient.ErrNoLog, "b\n", false},
		{logquery.Options{TailLines: 9, Since: before}, queueclient.ErrNoLog, "a\nb\n", false},
		{logquery.Options{TailLines: 9, Since: after}, queueclient.ErrNoLog, "", false},
		{logquery.Options{TailLines: 9, Since: during}, nil, "", false},
		{logquery.Options{TailLines: 9, Since: during}, queueclient.ErrNoLog, "", true},
		{logquery.Options{TailLines: 9, Timestamps: true}, queueclient.ErrNoLog, "", true},
	} {
		var out strings.Builder
		err := writeStoredOutput(&out, run, c.options, c.readErr)
		if out.String() != c.want {
			t.Errorf("writeStoredOutput(%+v, %v) wrote %q, want %q", c.options, c.readErr, out.String(), c.want)
		}
		if isUnsupported(err) != c.wantUnsupported || (err != nil) != c.wantUnsupported {
			t.Errorf("writeStoredOutput(%+v, %v) = %v, want unsupported: %t, and no other error",
				c.options, c.readErr, err, c.wantUnsupported)
		}
	}
}
