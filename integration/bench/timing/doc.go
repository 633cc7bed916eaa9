// Package timing holds the tests that measure latency, memory and CPU time, which the race detector or other tests on
// the same machine would distort. They need the build tag "timing", and `make timing` runs them one at a time.
package timing
