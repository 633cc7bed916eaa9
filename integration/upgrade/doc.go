// Package upgrade holds the tests that mix our programs with those of another commit, called the base commit, as
// happens during a rolling upgrade or downgrade.
//
// Run them with `make upgrade BASE=REF`, which builds the base commit's programs and sets SLIMFAAS_BASE_BIN. Without
// that variable the tests are skipped.
package upgrade
