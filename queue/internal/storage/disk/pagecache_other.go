//go:build !linux

package disk

import "os"

// dropPageCache does nothing on systems other than Linux.
func dropPageCache(*os.Root, string) error { return nil }
