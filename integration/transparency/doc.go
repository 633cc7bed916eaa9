// Package transparency is the differential suite. It checks that an application behaves behind an edge as it does
// alone: each scenario runs both ways, and what the client and the application saw is compared.
//
// A difference fails unless the table in allowed_test.go allows it. That table generates the list in
// docs/guides/sync-calls.md. limits_test.go names every timer and limit of the request path.
//
// `make transparency` runs the suite with shortened timers. With SLIMFAAS_FULL=1 it runs the programs as they are
// shipped, in real time, and adds real clients and servers. BASE=REF runs it against the programs of another commit.
package transparency
