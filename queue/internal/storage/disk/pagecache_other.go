//go:build !linux

package disk

import "os"

// dropPageCache evicts a file from the page cache on Linux. On other systems it does nothing.
func dropPageCache(*os.Root, string) error { return nil }
