package fsm

// Sequence returns the last sequence number that was given out.
func (m *Machine) Sequence() uint64 { return m.seq }

// RaiseSequence makes all later sequence numbers higher than floor. It never lowers the sequence.
func (e *Entry) RaiseSequence(floor uint64) {
	e.application.Machine.seq = max(e.application.seq, floor)
}
