package ledger

import "github.com/slimfaas/slimfaas/shared/wire"

// EndsFolder is the former name of ResultDir.
//
// Deprecated: Use ResultDir.
type EndsFolder = ResultDir

// Keep is the former name of Save.
//
// Deprecated: Use Save.
func (f EndsFolder) Keep(result wire.LocalRun) error {
	return f.Save(result)
}

// Forget is the former name of Remove.
//
// Deprecated: Use Remove.
func (f EndsFolder) Forget(name string) error {
	return f.Remove(name)
}

// EndsFile is the former name of ResultFile.
//
// Deprecated: Use ResultFile.
type EndsFile = ResultFile

// Keep is the former name of Save.
//
// Deprecated: Use Save.
func (f EndsFile) Keep(results []wire.LocalRun) error {
	return f.Save(results)
}

// Scaled is the former name of ScaleResponse.
//
// Deprecated: Use ScaleResponse.
func (f *Functions) Scaled(name string) wire.LocalScaled {
	return f.ScaleResponse(name)
}

// Ended is the former name of FinishedRuns.
//
// Deprecated: Use FinishedRuns.
func (r *Runs) Ended() []wire.LocalRun {
	return r.FinishedRuns()
}
