package cli

import (
	"os"

	"golang.org/x/sys/windows"
)

// enableANSIEscapes turns on escape sequence processing, which consoles support since Windows 10.
func enableANSIEscapes(out *os.File) (undo func()) {
	console := windows.Handle(out.Fd())
	var mode uint32
	if windows.GetConsoleMode(console, &mode) != nil {
		return func() {}
	}
	_ = windows.SetConsoleMode(console, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	return func() { _ = windows.SetConsoleMode(console, mode) }
}
