// Package upgrade holds the tests that mix the programs of the working tree ("ours") with those of another
// commit (the "base commit"), as happens during a rolling upgrade or downgrade.
//
// Run them with `make upgrade BASE=REF`, which builds the base commit's programs and sets SLIMFAAS_BASE_BIN.
// Without that variable the tests are skipped.
package upgrade
