package program

// Failure is the former name of ExitStatusError.
//
// Deprecated: Use ExitStatusError.
type Failure = ExitStatusError

// Misusef is the former name of UsageErrorf.
//
// Deprecated: Use UsageErrorf.
func Misusef(format string, values ...any) error {
	return UsageErrorf(format, values...)
}
