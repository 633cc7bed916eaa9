package orchestrator

import "context"

// NameKeeper is an Orchestrator on which services of several projects may have the same short name.
type NameKeeper interface {
	// SettleClaim grants or denies the Workload.ClaimedName of a function.
	SettleClaim(ctx context.Context, function string, granted bool) error
	// ReleaseName takes a short name from its owner, and returns the project that has it now, if any. to may choose that
	// project. The error is ErrNotFound if no project owns the name.
	ReleaseName(ctx context.Context, name, to string) (project string, err error)
	// Vanished lists the functions that were recently removed while they were asleep.
	Vanished(ctx context.Context) ([]VanishedFunction, error)
}

// VanishedFunction is a function that may have been removed by accident.
type VanishedFunction struct {
	Name   string
	Alias  string
	Note   string // tells users how to bring it back
	Remedy string // the end of Note
}
