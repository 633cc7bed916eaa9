// Package e2e holds the short end-to-end tests, which run the real programs and use them as callers and
// operators do.
//
// `make test-race` runs them against programs built with the race detector. Long tests, most of which inject
// faults, belong in package faults. The tests whose names start with TestChaos use a small workload under
// `make test`, or are skipped; `make chaos` runs them with their full workload.
package e2e
