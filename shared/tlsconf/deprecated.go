package tlsconf

import "github.com/slimfaas/slimfaas/shared/atomicfile"

// Replace atomically replaces a file with one that only its owner can read.
//
// Deprecated: Use [atomicfile.Write].
func Replace(path string, content []byte) error { return atomicfile.Write(path, content) }
