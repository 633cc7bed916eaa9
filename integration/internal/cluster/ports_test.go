package cluster

import "testing"

func TestReservedPortsAreNotReservedAgain(t *testing.T) {
	const count = 10
	first := ReservePortRange(t, count)
	nextCandidatePort = first - 1 // where another process might begin its search
	if second := ReservePortRange(t, count); second > first-count && second < first+count {
		t.Errorf("the ranges of %d ports at %d and %d overlap", count, first, second)
	}
	if !isPortFree(first) {
		t.Errorf("cannot listen on the reserved port %d", first)
	}
}

func TestReservedPortsAvoidThoseOfUnitTests(t *testing.T) {
	const count, firstPortOfUnitTests = 10, 19000
	nextCandidatePort = firstPortOfUnitTests - count/2
	if first := ReservePortRange(t, count); first+count > firstPortOfUnitTests {
		t.Errorf("%d ports are reserved from %d, where the supervisor's unit tests listen", count, first)
	}
}
