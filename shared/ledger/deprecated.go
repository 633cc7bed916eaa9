package ledger

import "github.com/slimfaas/slimfaas/shared/wire"

// Keep writes the result of a finished run. It is the former name of Save.
//
// Deprecated: Use Save.
func (d EndsFolder) Keep(result wire.LocalRun) error {
	return d.Save(result)
}

// Forget deletes the result of a run. It is the former name of Remove.
//
// Deprecated: Use Remove.
func (d EndsFolder) Forget(name string) error {
	return d.Remove(name)
}

// Keep replaces the file's contents with results. It is the former name of Save.
//
// Deprecated: Use Save.
func (f EndsFile) Keep(results []wire.LocalRun) error {
	return f.Save(results)
}

// Scaled returns the response to a request to scale or wake the named function. It is the former name of
// ScaleResponse.
//
// Deprecated: Use ScaleResponse.
func (f *Functions) Scaled(name string) wire.LocalScaled {
	return f.ScaleResponse(name)
}

// Ended returns the finished runs, sorted by name. It is the former name of FinishedRuns.
//
// Deprecated: Use FinishedRuns.
func (r *Runs) Ended() []wire.LocalRun {
	return r.FinishedRuns()
}
