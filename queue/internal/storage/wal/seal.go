package wal

// seal writes an empty record with index 0 after the last record, as if by a later append. Open discards it like a
// torn write, but it proves that the append before it was complete, so damage there is reported and not discarded.
// The log is valid without a seal, so errors are ignored. The caller holds writeMu, and writes nothing afterwards.
func (l *Log) seal() {
	if l.writeErr != nil || len(l.segments) == 0 {
		return
	}
	s := l.segments[len(l.segments)-1]
	// After a crash, the last append may have been read from the page cache. It must be on disk before its seal.
	if datasync(s.file) == nil {
		_, _ = s.file.WriteAt(appendRecord(nil, 0, uint32(s.endOffset), s.salt, nil), s.endOffset)
	}
}

// SealAndClose is like Close, but first records that the last append is complete.
func (l *Log) SealAndClose() error {
	l.writeMu.Lock()
	l.seal()
	l.writeErr = errClosed
	l.writeMu.Unlock()
	return l.Close()
}
