package program

// Failure is an error that chooses the program's exit status. It is the former name of ExitStatusError.
//
// Deprecated: Use ExitStatusError.
type Failure = ExitStatusError

// Misusef returns an ExitStatusError with the status ExitUsage, for an invalid command line. It is the former
// name of UsageErrorf.
//
// Deprecated: Use UsageErrorf.
func Misusef(format string, values ...any) error {
	return UsageErrorf(format, values...)
}
