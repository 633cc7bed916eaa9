package wal

import (
	"fmt"
	"os"
	"path/filepath"
)

// IntactRecords reads the records of a damaged log that pass their checksums. It never writes.
type IntactRecords struct {
	locations   map[uint64]recordLocation
	first, last uint64
}

type recordLocation struct {
	path   string
	offset int64 // of the record's data
	length int
}

// FindIntactRecords scans the segments in dir, continuing after any damage.
func FindIntactRecords(dir string) (*IntactRecords, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("listing segments: %w", err)
	}
	found := &IntactRecords{locations: map[uint64]recordLocation{}}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".log" {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("reading a segment: %w", err)
		}
		for offset := int64(segmentHeaderSize); offset < int64(len(content)); {
			r, ok := parseRecord(content[offset:], [8]byte(content[16:24]))
			if !ok || r.index == 0 {
				offset += 8 // records are aligned
				continue
			}
			found.locations[r.index] = recordLocation{path, offset + recordHeaderSize, len(r.data)}
			if found.first == 0 {
				found.first = r.index
			}
			found.last = max(found.last, r.index)
			offset += r.size
		}
	}
	return found, nil
}

// Bounds returns the indexes of the first and last intact records, or zeros if there is none.
func (r *IntactRecords) Bounds() (first, last uint64) { return r.first, r.last }

// Read returns a copy of a record, or ErrNotFound.
func (r *IntactRecords) Read(index uint64) ([]byte, error) {
	data := make([]byte, r.locations[index].length)
	return data, r.ReadPart(index, 0, data)
}

// ReadPart is like Log.ReadPart.
func (r *IntactRecords) ReadPart(index uint64, offset int64, part []byte) error {
	location, ok := r.locations[index]
	if !ok {
		return ErrNotFound
	}
	file, err := os.Open(location.path)
	if err != nil {
		return fmt.Errorf("opening a segment: %w", err)
	}
	defer file.Close()
	if _, err := file.ReadAt(part, location.offset+offset); err != nil {
		return fmt.Errorf("reading record %d: %w", index, err)
	}
	return nil
}
