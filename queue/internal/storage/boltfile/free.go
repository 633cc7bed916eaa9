package boltfile

import "go.etcd.io/bbolt"

// firstDataPage follows the two meta pages.
const firstDataPage = 2

// Range is a part of a file, in bytes.
type Range struct{ Offset, Length int64 }

// UnusedRanges checks the pages that a read transaction sees, and returns all others except the meta pages, in ranges
// of at most maxLength bytes. They include a stored freelist, and pages that older transactions still read.
func UnusedRanges(tx *bbolt.Tx, maxLength int64) (ranges []Range, err error) {
	isUsed, err := usedPages(tx)
	if err != nil {
		return nil, err
	}
	pageSize := int64(tx.DB().Info().PageSize)
	for id := int64(firstDataPage); id < min(int64(len(isUsed)), tx.Size()/pageSize); id++ {
		last := len(ranges) - 1
		switch {
		case isUsed[id]:
		case last >= 0 && !isUsed[id-1] && ranges[last].Length+pageSize <= maxLength:
			ranges[last].Length += pageSize
		default:
			ranges = append(ranges, Range{Offset: id * pageSize, Length: pageSize})
		}
	}
	return ranges, nil
}
