package startup

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
)

func gcPercent() int {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return int(samples[0].Value.Uint64())
}

func TestFirstCollectionRestoresDefault(t *testing.T) {
	End()
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	begin()
	if got := gcPercent(); got != startupPercent {
		t.Fatalf("GC percentage before the first collection = %d, want %d", got, startupPercent)
	}
	for gcPercent() != defaultPercent { // the cleanup runs in another goroutine
		runtime.GC()
	}
}

func TestGOGCTakesPrecedence(t *testing.T) {
	End()
	defer debug.SetGCPercent(debug.SetGCPercent(37))
	begin()
	if got := gcPercent(); got != 37 {
		t.Errorf("GC percentage = %d, want the user's 37", got)
	}
}
