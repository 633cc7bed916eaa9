package health

import (
	"strings"
	"testing"
	"time"
)

func TestFullStoreNamesItsLimit(t *testing.T) {
	t.Parallel()
	for store, want := range map[FullStore]struct {
		severity Severity
		remedy   string
	}{
		{CapacityBytes: 4096}:                      {Warning, "raise QUEUE_STORE_BYTES"},
		{CapacityBytes: 4096, RefusesWrites: true}: {Critical, "raise QUEUE_STORE_BYTES"},
		{LimitedByDisk: true, RefusesWrites: true}: {Critical, "add disk space"},
	} {
		issues := Find(Input{FullStore: &store}, time.Time{})
		if len(issues) != 1 || issues[0].Kind != StoreFull || issues[0].Severity != want.severity ||
			!strings.Contains(issues[0].Remedy, want.remedy) {
			t.Errorf("%+v: got %+v, want %+v", store, issues, want)
		}
	}
}
