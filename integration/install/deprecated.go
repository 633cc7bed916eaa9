package install

import (
	"testing"
	"time"
)

// MainJob is the former name of RunSmokeTest.
//
// Deprecated: Use RunSmokeTest.
func MainJob(t testing.TB, m Machine, folder, wantBody string, command ...string) {
	RunSmokeTest(t, m, folder, wantBody, command...)
}

// Async is the former name of CallAsync.
//
// Deprecated: Use CallAsync.
func (u *Up) Async(path string) {
	u.CallAsync(path)
}

// Asleep is the former name of WaitUntilAsleep.
//
// Deprecated: Use WaitUntilAsleep.
func (u *Up) Asleep(within time.Duration) {
	u.WaitUntilAsleep(within)
}

// Printed is the former name of Output.
//
// Deprecated: Use Output.
func (u *Up) Printed() string {
	return u.Output()
}
