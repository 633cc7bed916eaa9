//go:build !linux

package disk

import "os"

// forget would remove a file from the system's cache, where there is a way to.
func forget(*os.Root, string) error { return nil }
