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
		{CapacityBytes: 4096}:                 {Warning, "raise QUEUE_STORE_BYTES"},
		{CapacityBytes: 4096, Refusing: true}: {Critical, "raise QUEUE_STORE_BYTES"},
		{LimitedByDisk: true, Refusing: true}: {Critical, "add disk space"},
	} {
		found := Find(Input{FullStore: &store}, time.Time{})
		if len(found) != 1 || found[0].Kind != StoreFull || found[0].Severity != want.severity ||
			!strings.Contains(found[0].Remedy, want.remedy) {
			t.Errorf("%+v: got %+v, want %+v", store, found, want)
		}
	}
}
