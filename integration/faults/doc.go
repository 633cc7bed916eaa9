// Package faults holds the long end-to-end tests. Most of them kill, pause or partition processes, or break disks, and
// check that no accepted call is lost.
//
// `make test-long` runs them against programs without the race detector, four clusters at a time. Every test
// therefore starts with harness.LimitedParallel, and may enforce tight time limits only at full size (`make chaos`).
// Labels such as Q4 or B1 refer to the faults listed in docs/develop/testing.md.
package faults
