// Package e2e holds the short end-to-end tests, which run the real programs and use them as callers and
// operators do.
//
// `make e2e` runs them, and `make test-race` does so with the race detector. Long tests, most of which inject faults,
// belong in package faults. The tests whose names start with TestChaos use a small workload, or are skipped;
// `make chaos` runs them with their full workload.
//
// A test that affects only its own functions calls runOnSharedCluster. One that starts a stack first calls
// parallelAfterSharedCluster, which bounds the number of stacks. One that can use all CPUs calls neither, and
// runs alone.
package e2e
