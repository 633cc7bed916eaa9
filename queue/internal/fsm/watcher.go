package fsm

// CallWatcher is implemented by the state of a kind that follows ordinary calls, which it does not own.
type CallWatcher interface {
	// WatchCalls is called at the end of every log entry, with its changes. It must not change any call.
	WatchCalls(e *Entry, changes []Change)
}

func (a *applier) notifyCallWatchers() {
	for _, number := range a.callWatchers {
		a.kinds[number].state.(CallWatcher).WatchCalls(&Entry{applier: a, kindNumber: number}, a.changes)
	}
}
