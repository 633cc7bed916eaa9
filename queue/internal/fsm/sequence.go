package fsm

// Sequence returns the most recently allocated sequence number. Sequence numbers identify calls and stored
// payloads.
func (m *Machine) Sequence() uint64 { return m.lastSeq }

// RaiseSequence makes all later sequence numbers higher than floor. It never lowers the sequence. The /data
// state machine calls it while applying log entry e, so that numbers that were issued as ETags are not reused
// after a restore from a backup.
func (e *Entry) RaiseSequence(floor uint64) {
	e.applier.Machine.lastSeq = max(e.applier.lastSeq, floor)
}
