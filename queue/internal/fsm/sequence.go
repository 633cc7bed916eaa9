package fsm

// Sequence returns the most recently allocated sequence number.
func (m *Machine) Sequence() uint64 { return m.seq }

// RaiseSequence makes all later sequence numbers higher than floor. It never lowers the sequence.
func (e *Entry) RaiseSequence(floor uint64) {
	e.applier.Machine.seq = max(e.applier.seq, floor)
}
