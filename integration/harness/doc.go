// Package harness holds the helpers that the e2e, faults, timing and upgrade suites share.
//
// A typical test describes its functions with [Function], starts a stack of real processes with package cluster, and
// sends requests through an edge. Most functions run the recorder (integration/recorder), which writes every request
// to a file; [Records] reads those files, so the test can check what each function really received.
//
// [AsyncClient], [DataClient], [JobClient] and [WorkerCluster] wrap parts of the HTTP API, and [CLI] and [QueueAdmin]
// run the commands. They report failures to the test that they were created for. [Chaos] provides the random choices
// and the sizes of fault tests.
package harness
