// Package faults holds the long end-to-end tests. Most of them inject faults: they kill, pause or partition
// processes, or break disks, and check that no accepted call is lost.
//
// `make test-long` runs them against programs without the race detector, four clusters at a time. Every test
// therefore starts with harness.LimitedParallel. Tight time limits are enforced only under `make chaos`,
// which runs the tests one at a time and with their full workload ("at full size"). Labels such as Q4 or B1
// refer to the faults listed in docs/development/testing.md.
package faults
