package replica

import "errors"

// ErrPaused means that an operator has paused the function, or a dependency without which it cannot start.
var ErrPaused = errors.New("the function or a dependency is paused")

// PausedBy returns the paused function that prevents calls: this one or a dependency. It is empty if there is none.
func (f *Function) PausedBy() string { return f.Record().GetPausedBy() }

// Paused reports whether an operator has paused this function itself.
func (f *Function) Paused() bool { return f.PausedBy() == f.name }
