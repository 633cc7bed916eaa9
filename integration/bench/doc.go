// Package bench benchmarks SlimFaas against comparable software on one machine.
//
// A contender is a system being measured, and a peer is a contender other than SlimFaas, such as nginx or
// NATS JetStream. All contenders run as real processes and get the same load in alternating rounds. Each
// result is printed on a line that starts with the word "figure", with its ratio to a peer's result and
// whether that ratio meets the benchmark's threshold.
//
// `make bench-features` times every feature in a few minutes, and `make bench` runs the longer comparisons;
// docs/development/testing.md explains the output. The tests need the build tag "bench".
//
// A benchmark compares us with others. The tests in the package timing enforce absolute limits instead.
package bench
