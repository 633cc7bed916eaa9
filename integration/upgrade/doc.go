// Package upgrade holds the tests that mix the programs of the working tree ("ours") with those of an earlier
// commit (the "base commit"), as happens during a rolling upgrade or a rollback.
//
// `make upgrade` runs them against the last release, and `make upgrade BASE=REF` against a later commit.
package upgrade
