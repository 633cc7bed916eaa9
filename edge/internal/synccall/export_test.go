package synccall

// WaitForLease exposes waitForLease to the external tests, which need package edgetest.
var WaitForLease = (*Handler).waitForLease
