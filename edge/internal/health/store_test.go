package health

import (
	"strings"
	"testing"
	"time"
)

func TestFullStoreNamesItsLimit(t *testing.T) {
	t.Parallel()
	for store, want := range map[FullStore]struct {
		tone   Tone
		remedy string
	}{
		{CapacityBytes: 4096}:                 {Warn, "raise QUEUE_STORE_BYTES"},
		{CapacityBytes: 4096, Refusing: true}: {Bad, "raise QUEUE_STORE_BYTES"},
		{LimitedByDisk: true, Refusing: true}: {Bad, "add disk space"},
	} {
		found := Find(Facts{FullStore: &store}, time.Time{})
		if len(found) != 1 || found[0].Kind != StoreFull || found[0].Tone != want.tone ||
			!strings.Contains(found[0].Do, want.remedy) {
			t.Errorf("%+v: got %+v, want %+v", store, found, want)
		}
	}
}
