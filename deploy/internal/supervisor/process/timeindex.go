package process

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"sort"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// A log holds a process's output unchanged. The times are in a second file, its time index, which has one
// record per write: the offset in the log and the time in Unix nanoseconds, as big-endian 64-bit numbers. A
// record is appended before the output that it describes. Rotated logs have no index.
const (
	timeIndexSuffix = ".times"
	timeRecordBytes = 16
)

// timeIndex is an open time index.
type timeIndex struct {
	file        *os.File
	recordCount int
}

// openTimeIndex opens the index of the log at logPath with the flags of os.OpenFile.
func openTimeIndex(logPath string, flags int) (*timeIndex, error) {
	file, err := os.OpenFile(logPath+timeIndexSuffix, flags, 0o600)
	if err != nil {
		return nil, err
	}
	index := &timeIndex{file: file}
	if err := index.countRecords(); err != nil {
		file.Close()
		return nil, err
	}
	return index, nil
}

// countRecords updates recordCount. It ignores an incomplete last record.
func (x *timeIndex) countRecords() error {
	size, err := x.file.Seek(0, io.SeekEnd)
	x.recordCount = int(size / timeRecordBytes)
	return err
}

// readRecord returns record i, or zero values if it cannot be read.
func (x *timeIndex) readRecord(i int) (offset int64, writtenAt time.Time) {
	var record [timeRecordBytes]byte
	if _, err := x.file.ReadAt(record[:], int64(i)*timeRecordBytes); err != nil {
		return 0, time.Time{}
	}
	return int64(binary.BigEndian.Uint64(record[:])), time.Unix(0, int64(binary.BigEndian.Uint64(record[8:])))
}

// appendRecord notes that the output from offset on is written at now. If the log has been truncated or
// deleted since the last record, the index starts over.
func (x *timeIndex) appendRecord(offset int64, now time.Time) {
	if lastOffset, _ := x.readRecord(x.recordCount - 1); offset < lastOffset {
		x.recordCount = 0
		_ = x.file.Truncate(0) // a full or broken disk must not stop a process
	}
	var record [timeRecordBytes]byte
	binary.BigEndian.PutUint64(record[:], uint64(offset))
	binary.BigEndian.PutUint64(record[8:], uint64(now.UnixNano()))
	if _, err := x.file.WriteAt(record[:], int64(x.recordCount)*timeRecordBytes); err == nil {
		x.recordCount++
	}
}

// timeAt returns when the byte at offset was written, or the zero time if it is older than the index.
func (x *timeIndex) timeAt(offset int64) time.Time {
	next := sort.Search(x.recordCount, func(i int) bool {
		recordOffset, _ := x.readRecord(i)
		return recordOffset > offset
	})
	_, writtenAt := x.readRecord(next - 1)
	return writtenAt
}

// timeFilter applies the options Since and Timestamps to the consecutive chunks of a log. A line's time is
// that of its first byte.
type timeFilter struct {
	options    logquery.Options
	isMidLine  bool // the previous chunk ended within a line
	isSkipping bool // the current line is older than Since
}

// apply returns the output for chunk, which was read at offset from the log that index describes.
func (f *timeFilter) apply(chunk []byte, offset int64, index *timeIndex) ([]byte, error) {
	if err := index.countRecords(); err != nil {
		return nil, fmt.Errorf("reading the log's time index: %w", err)
	}
	var out []byte
	for line := range bytes.Lines(chunk) {
		if !f.isMidLine {
			writtenAt := index.timeAt(offset)
			f.isSkipping = writtenAt.Before(f.options.Since)
			if f.options.Timestamps && !f.isSkipping {
				out = append(writtenAt.UTC().AppendFormat(out, logquery.TimestampLayout), ' ')
			}
		}
		if !f.isSkipping {
			out = append(out, line...)
		}
		offset += int64(len(line))
		f.isMidLine = line[len(line)-1] != '\n'
	}
	return out, nil
}
