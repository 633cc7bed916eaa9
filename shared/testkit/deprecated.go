package testkit

import (
	"testing"
	"time"
)

// Work is the former name of Recover.
//
// Deprecated: Use Recover.
func (d *FragileDisk) Work() {
	d.Recover()
}

// Forget is the former name of DropCache.
//
// Deprecated: Use DropCache.
func (d *FragileDisk) Forget() {
	d.DropCache()
}

// Pinned is the former name of CompareGolden.
//
// Deprecated: Use CompareGolden.
func Pinned(t testing.TB, name, got string) {
	CompareGolden(t, name, got)
}

// Again is the former name of RerunWithEnv.
//
// Deprecated: Use RerunWithEnv.
func Again(t *testing.T, variable, skip string) {
	RerunWithEnv(t, variable, skip)
}

// Every is the former name of PollInterval.
//
// Deprecated: Use PollInterval.
const Every = PollInterval

// Stays is the former name of Consistently.
//
// Deprecated: Use Consistently.
func Stays(t testing.TB, duration time.Duration, what string, condition func() bool) {
	Consistently(t, duration, what, condition)
}

// Cut is the former name of ResetConnections.
//
// Deprecated: Use ResetConnections.
func (p *Proxy) Cut() {
	p.ResetConnections()
}

// Set is the former name of SetFaults.
//
// Deprecated: Use SetFaults.
func (p *Proxy) Set(f Faults) {
	p.SetFaults(f)
}
