// Package e2e holds the short end-to-end tests, which run the real programs and use them as callers and operators do.
//
// `make test` runs them against programs built with the race detector. Tests that mostly wait belong in package faults.
// The tests named TestChaos… are small here, or skipped, and run at full size with `make chaos`.
package e2e
