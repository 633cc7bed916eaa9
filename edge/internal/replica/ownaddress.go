package replica

import (
	"slices"
	"time"
)

// refusalReportTTL is how long `slimfaas doctor` reports a call that was refused for its address.
const refusalReportTTL = 24 * time.Hour

// HasOwnAddress reports whether the function's owner has given it a host name, or routes a Service to it. A host name
// counts even while another function holds it.
func (f *Function) HasOwnAddress() bool {
	return f.Spec().HasOwnHost || slices.ContainsFunc(f.Ports(), func(p *Port) bool { return p.ForService })
}

// RecordCallAtOtherAddress notes that an external caller was refused, because it did not use the function's own
// address.
func (f *Function) RecordCallAtOtherAddress(now time.Time) { f.refusedAtUnixMs.Store(now.UnixMilli()) }

// FunctionsCalledAtOtherAddress returns the names of the functions that have recently refused such a caller, and still
// would.
func (s *Set) FunctionsCalledAtOtherAddress(now time.Time) (names []string) {
	for _, f := range s.All() {
		isRecent := now.Sub(time.UnixMilli(f.refusedAtUnixMs.Load())) < refusalReportTTL
		if isRecent && f.HasOwnAddress() && !f.Spec().RequireKey {
			names = append(names, f.Name())
		}
	}
	return names
}
