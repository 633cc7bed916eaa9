// Package transparency is the differential suite. It checks that an application behaves behind an edge as it does
// alone: each scenario runs both ways, and what the client and the application saw is compared.
//
// A difference fails unless the table in allowed_test.go allows it. That table generates the list in
// docs/reference/differences.md. limits_test.go names every timer and limit of the request path.
//
// TestTransparency has the scenarios, with a client and an application of our own. TestClients puts third-party clients
// in front of the edge, and TestOrdinaryServers third-party servers behind it.
//
// `make transparency` runs the suite with shortened timers. With SLIMFAAS_FULL=1 it runs the programs as they are
// shipped, in real time, and adds the slow cases. BASE=REF runs it against the programs of another commit.
package transparency
