// Package harness holds the helpers that the e2e, faults, timing and upgrade suites share.
//
// A typical test describes its functions (the services behind the proxy) with [Function], starts SlimFaas as
// real processes with package cluster, and sends requests through an edge (the proxy). Most functions run the
// recorder (integration/internal/recorder), which writes every request to a file; [Records] reads those files, so the
// test can check what each function really received.
//
// [AsyncClient], [DataClient], [JobClient] and [WorkerCluster] wrap parts of the HTTP API, and [CLI] and
// [QueueAdmin] run the command-line programs. They report failures to the test that they were created for.
// [Chaos] provides the random choices and the workload sizes of fault-injection tests.
package harness
