//go:build !windows

package cli

import "os"

// enableANSIEscapes does nothing, because Unix terminals always process escape sequences.
func enableANSIEscapes(*os.File) (undo func()) { return func() {} }
